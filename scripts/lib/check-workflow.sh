#!/bin/sh
# The stage "workflow" of scripts/test: the workflows of hosted CI pass actionlint.
set -eu

actionlint=$(tests/peers/build.sh actionlint)
exec "$actionlint" -no-color .github/workflows/*.yml
