#!/bin/sh
# Runs tscluster from the unpacked archive, wherever that is.
lib=$(dirname "$(readlink -f "$0")")/../lib/tscluster
exec "$lib/node" -- "$lib/dist/cli/main.js" "$@"
