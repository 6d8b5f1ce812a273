"""Builds the manual with mdBook into the given folder, and checks the result's links. Run it with `contrib/book`.

mdBook needs all pages below one folder, and a SUMMARY.md. Both are made in a temporary folder, so that the manual's own
index stays the only list of pages. Files that the manual links to outside node/docs go to `repository/` in the book,
which therefore works at any address, and offline.
"""

import html
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
MANUAL = ROOT / "node/docs"
INDEX = MANUAL / "README.md"
RECORDS = MANUAL / "design/adr/README.md"
IMAGES = {".png", ".svg", ".jpg"}
# The first two alternatives skip code. The group is the path of a relative link, without its anchor.
LINK = re.compile(r"```.*?```|`[^`]*`|\]\(([^)#:\s]+)(?=[)#])", re.DOTALL)


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def resolve(page: Path, link: str) -> Path:
    target = (page.parent / unquote(link)).resolve()
    if not target.exists() or not target.is_relative_to(ROOT):
        sys.exit(f"error: {page.relative_to(ROOT)} links to {link}, which is not in the repository.")
    return target


def targets(page: Path, text: str) -> list[Path]:
    return [resolve(page, link) for link in LINK.findall(text) if link]


def book_path(file: Path) -> Path:
    path = file.relative_to(MANUAL) if file.is_relative_to(MANUAL) else "repository" / file.relative_to(ROOT)
    # Hosts of static pages leave out hidden files.
    path = Path(*(re.sub(r"^\.", "_", part) for part in path.parts))

    if path.name == "README.md":
        return path.with_name("index.md")
    if path.suffix == ".md" or path.suffix in IMAGES:
        return path
    return path.with_name(f"{path.name}.html")


def book_link(origin: Path, target: Path) -> str:
    return os.path.relpath(book_path(target), book_path(origin).parent)


def linked_files() -> list[Path]:
    """The index, and every file or folder that links lead to from there."""
    files = [INDEX]
    for file in files:
        found = []
        if file.is_dir():
            found = sorted(file.iterdir())
        elif file.suffix == ".md":
            found = targets(file, read(file))
        files.extend(target for target in dict.fromkeys(found) if target not in files)
    return files


def sidebar(files: list[Path]) -> dict[Path, str]:
    """Each page in order, with the section of the index whose lists or tables name it first."""
    parts = {INDEX: ""}
    for section in read(INDEX).split("\n## ")[1:]:
        heading, *lines = section.splitlines()
        listing = "\n".join(line for line in lines if re.match(r"[-| ]|\d+\. ", line))
        for page in targets(INDEX, listing):
            for listed in [page, *sorted(targets(page, read(page)))] if page == RECORDS else [page]:
                parts.setdefault(listed, heading)

    for page in sorted(MANUAL.rglob("*.md")):
        if page not in parts:
            index = RECORDS if page.parent == RECORDS.parent else INDEX
            sys.exit(f"error: add {page.relative_to(ROOT)} to a list or table in {index.relative_to(ROOT)}.")

    for file in files:
        parts.setdefault(file, "Other pages")
    return {page: part for page, part in parts.items() if page.suffix == ".md"}


def summary(parts: dict[Path, str]) -> Iterator[str]:
    yield "# Summary\n"
    current = ""
    for page, part in parts.items():
        if part != current:
            yield f"\n# {part}\n"
            current = part

        title = read(page).partition("\n")[0].removeprefix("# ")
        indent = "  " if page.parent == RECORDS.parent and page != RECORDS else ""
        yield f"{indent}- [{title}]({book_path(page)})"


def manual_page(page: Path) -> str:
    def relink(match: re.Match[str]) -> str:
        return f"]({book_link(page, resolve(page, match[1]))}" if match[1] else match[0]

    return LINK.sub(relink, read(page))


def source_page(file: Path) -> str:
    """A source file or a folder's listing as HTML, because a browser would download the file itself."""
    if file.is_dir():
        links = {re.sub(r"\.md$", ".html", book_link(file, entry)): entry.name for entry in sorted(file.iterdir())}
        body = "\n".join(f'<a href="{html.escape(link)}">{html.escape(name)}</a>' for link, name in links.items())
    else:
        body = html.escape(file.read_text(encoding="utf-8", errors="replace"))

    name = html.escape(str(file.relative_to(ROOT)))
    return (
        '<!DOCTYPE html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">'
        f'<meta name="color-scheme" content="light dark"><title>{name}</title>'
        f'<pre style="overflow: auto"><b>{name}</b>\n\n{body}</pre></html>\n'
    )


def stage(folder: Path) -> None:
    files = linked_files()
    for file in files:
        copy = folder / "src" / book_path(file)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix in IMAGES:
            shutil.copy(file, copy)
        else:
            copy.write_text(manual_page(file) if file.suffix == ".md" else source_page(file), encoding="utf-8")

    (folder / "src/SUMMARY.md").write_text("\n".join(summary(sidebar(files))), encoding="utf-8")
    for name in ("book.toml", "manual.css"):
        shutil.copy(HERE / name, folder)


class BuiltPage(HTMLParser):
    """The anchors and the relative links of an HTML file."""

    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.feed(read(file))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src") and tag != "base" and not urlsplit(value).scheme:
                self.links.add(value)


def broken_links(book: Path) -> Iterator[str]:
    pages = {file: BuiltPage(file) for file in sorted(book.rglob("*.html"))}
    for file, page in pages.items():
        for link in sorted(page.links):
            url = urlsplit(link)
            target = (file.parent / unquote(url.path)).resolve() if url.path else file
            has_anchor = not url.fragment or (target in pages and unquote(url.fragment) in pages[target].anchors)
            if not (target.is_relative_to(book) and target.is_file() and has_anchor):
                yield f"error: {file.relative_to(book)} links to {link}, which is not in the book."


def main() -> None:
    book = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as folder:
        stage(Path(folder))
        command = ["mdbook", "build", folder, "--dest-dir", str(book)]
        environment = os.environ | {"MDBOOK_LOG": "warn"}
        result = subprocess.run(command, env=environment, stderr=subprocess.PIPE, text=True, check=False)

    # A warning can mean lost text: outside backticks, `<name>` is an HTML tag.
    if result.returncode or result.stderr:
        sys.exit(f"{result.stderr}error: mdBook has failed or warned.")

    if broken := list(broken_links(book)):
        sys.exit("\n".join(broken))
    print(f"The book has no broken link. Open {book / 'index.html'}")


if __name__ == "__main__":
    main()
