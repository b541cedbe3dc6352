#!/bin/sh
# Starts a restored database from the member with the newest data. The others are erased, and copy it.
set -eu
app=${1:?name the app}
members='pg1 pg2 pg3'

fnd stop "$app"
positions=$(for member in $members; do fnd exec "$app/$member" -- member position || exit; done)
newest=$(echo "$positions" | LC_ALL=C sort | tail -n 1 | cut -d ' ' -f 4)
echo "starting from ${newest:?no member has a database}"
for member in $members; do fnd exec "$app/$member" -- member start-from "$newest"; done
fnd start "$app"
