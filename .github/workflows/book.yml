# Publishes the manual. In the repository's settings, the source of Pages must be "GitHub Actions".
name: Book

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: book

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Build the book and check its links
        # Only the page for a missing address needs the site's path.
        run: MDBOOK_OUTPUT__HTML__SITE_URL="/${GITHUB_REPOSITORY#*/}/" contrib/book
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/book

  # A job of its own, so that no build script runs with the right to publish.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v4
