#!/bin/sh
# Stands in for the job of each recipe. It works until the file `finish` exists.
note() { printf '%s %s, ' "$HOST" "$1" >>log; }
trap 'trap "" TERM; note "is ended"; exit 143' TERM
note starts
until [ -e finish ]; do /bin/sleep 0.2; done
note finishes
