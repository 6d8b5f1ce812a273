# The alert rules of monitoring.md pass promtool and their unit tests.
# shellcheck source=contrib/guides/common.bash
. "$(dirname "$0")/common.bash"

command -v promtool >/dev/null || fail "promtool is missing. Run contrib/install-deps --tests."
mkdir etc/prometheus
touch etc/prometheus/keyless-password
block monitoring scrape_configs >prometheus.yml
block monitoring 'alert: KeylessDown' >keyless-alerts.yml
cp "$root/contrib/guides/alerts.test.yml" .
promtool check config prometheus.yml
promtool test rules alerts.test.yml
