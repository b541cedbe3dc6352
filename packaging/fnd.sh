#!/bin/sh
# The npm command on Linux and macOS; see relink.mjs. It compiles fnd at its first use and then
# becomes it. An install script would not do: npm may be set to run none.
set -e
root=$(readlink -f "$0")
root=${root%/*/*}
program=$root/dist/fnd
if [ ! -x "$program" ] && [ ! -w "$root" ]; then
  # Another user installed it. Inode and change time tell one installation from the next.
  case $(uname) in
    Darwin) id=$(/usr/bin/stat -f %i-%c "$root/package.json") ;;
    *) id=$(stat -c %i-%Z "$root/package.json") ;;
  esac
  program=${XDG_CACHE_HOME:-$HOME/.cache}/fnd/$id/fnd
fi
if [ ! -x "$program" ]; then
  mkdir -p "${program%/*}"
  # The compiler reads settings from its working directory, and writes a temporary file there.
  (cd "${program%/*}" && node "$root/scripts/bun.mjs" "$root/build.ts" --outfile fnd </dev/null >&2)
fi
exec "$program" "$@"
