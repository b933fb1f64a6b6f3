# shellcheck shell=bash disable=SC2034 # Read by dev/test-servers.sh and dev/test-parts.sh.
# The oldest and the newest versions that the connectors support. Their reference pages name them too.

oldest_postgresql=13
newest_postgresql=18
oldest_mysql=8.0
newest_mysql=9.6
