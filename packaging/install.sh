#!/bin/sh
# Installs fnd from a release folder. Nothing runs before the last line has been read, so a
# download that breaks off does nothing.

usage() {
  cat <<'END'
Usage: sh install.sh [--dir DIRECTORY] [--client] [RELEASE]

  RELEASE    the URL or path of a release folder (default: the folder of this script)
  --dir      where to put fnd (default: /usr/local/bin for root, otherwise ~/.local/bin)
  --client   skip the requirements that only the server has
END
}

say() {
  printf '%s\n' "$*" >&2
}

fail() {
  say "error: $1"
  [ $# -lt 2 ] || say "hint: $2"
  exit 1
}

fail_usage() {
  say "error: $1"
  usage >&2
  exit 2
}

has() {
  command -v "$1" >/dev/null 2>&1
}

# Whether the version $1 is below the major number $2 with the minor number $3.
is_older() {
  major=${1%%.*}
  minor=${1#*.}
  minor=${minor%%[!0-9]*}
  [ "$major" -lt "$2" ] || { [ "$major" -eq "$2" ] && [ "$minor" -lt "$3" ]; }
}

read_arguments() {
  release='' dir='' is_client=false
  while [ $# -gt 0 ]; do
    case $1 in
    -h | --help) usage && exit ;;
    --client) is_client=true ;;
    --dir=?*) dir=${1#*=} ;;
    --dir)
      [ -n "${2:-}" ] || fail_usage '--dir needs a directory'
      dir=$2
      shift
      ;;
    -*) fail_usage "unknown option $1" ;;
    *)
      [ -z "$release" ] || fail_usage "unexpected argument $1"
      release=${1%/}
      ;;
    esac
    shift
  done
  if [ -z "$release" ]; then
    case $0 in
    *.sh) release=$(dirname "$0") ;;
    *) fail_usage "a piped script needs the release folder's URL: ... | sh -s -- URL" ;;
    esac
  fi
}

choose_directory() {
  if [ -n "$dir" ]; then
    # The shell does not expand a tilde after --dir=.
    case $dir in
    /*) ;;
    \~ | \~/*)
      [ -n "${HOME:-}" ] || fail_usage 'HOME is not set, so --dir needs a full path'
      dir=$HOME${dir#?}
      ;;
    \~*) fail_usage "cannot expand $dir; give --dir a full path" ;;
    *) dir=$PWD/$dir ;;
    esac
    dir=${dir%/}
  elif [ "$(id -u)" -eq 0 ]; then
    if dpkg-query -S /usr/bin/fnd >/dev/null 2>&1; then
      fail 'fnd is installed as a package' "upgrade it with dpkg -i and the release's .deb"
    fi
    dir=/usr/local/bin
  else
    [ -n "${HOME:-}" ] || fail_usage 'HOME is not set, so --dir is needed'
    dir=$HOME/.local/bin
  fi
  [ ! -d "$dir/fnd" ] || fail "$dir/fnd is a directory" 'pass another --dir'
}

choose_target() {
  glibc=''
  case $(uname -m) in
  x86_64 | amd64) cpu=x64 ;;
  aarch64 | arm64) cpu=arm64 ;;
  *) fail "fnd runs on x64 and arm64, and this processor is $(uname -m)" ;;
  esac
  case $(uname -s) in
  Linux) choose_linux_target ;;
  Darwin)
    # A shell under Rosetta reports x86_64.
    [ "$(sysctl -n hw.optional.arm64 2>/dev/null)" != 1 ] || cpu=arm64
    target=darwin-$cpu
    is_client=true
    ;;
  MINGW* | MSYS* | CYGWIN*)
    fail 'this script does not install on Windows' "copy the release's .exe to your PATH as fnd.exe"
    ;;
  *) fail "fnd runs on Linux, macOS and Windows, and this system is $(uname -s)" ;;
  esac
}

choose_linux_target() {
  libc=$(getconf GNU_LIBC_VERSION 2>/dev/null || ldd --version 2>&1 | head -n 1)
  case $libc in
  *musl*) target=linux-$cpu-musl ;;
  *' '[0-9]*.[0-9]*) target=linux-$cpu glibc=${libc##* } ;;
  *) fail 'found neither glibc nor musl with getconf and ldd' 'copy the right file by hand' ;;
  esac
}

fail_processor() {
  fail 'this processor lacks instructions that fnd needs: on x64, those up to SSE4.2' \
    'in a virtual machine, set the CPU type to host or x86-64-v2'
}

check_requirements() {
  # Only x64 has a line of flags.
  if grep -qs '^flags' /proc/cpuinfo && ! grep -qw sse4_2 /proc/cpuinfo; then fail_processor; fi
  if $is_client; then return; fi
  if [ -n "$glibc" ] && is_older "$glibc" 2 34; then
    fail "the server needs glibc 2.34 or later, and this system has $glibc" \
      'use Debian 12, Ubuntu 22.04, RHEL 9 or a container; for a remote server, pass --client'
  fi
  if is_older "$(uname -r)" 5 9; then
    fail "the server needs Linux 5.9 or later, and this is $(uname -r)" \
      'upgrade the kernel; for a remote server, pass --client'
  elif is_older "$(uname -r)" 5 12; then
    say "warning: isolating functions needs Linux 5.12 or later, and this is $(uname -r)"
  fi
}

# Copies the release's file $1 to the path $2.
fetch() {
  case $release in
  *://*)
    if has curl; then
      curl -fsSL --connect-timeout 30 --speed-time 60 -o "$2" "$release/$1"
    elif has wget; then
      wget -q -O "$2" "$release/$1"
    else
      fail 'found neither curl nor wget' 'install one, or copy the release folder to this machine'
    fi
    ;;
  *) cp "$release/$1" "$2" ;;
  esac || fail "cannot get $release/$1" "check the release folder, and the free space in $dir"
}

print_sha256() {
  if has sha256sum; then
    sha256sum
  elif has shasum; then
    shasum -a 256
  elif has openssl; then
    openssl dgst -sha256 -r
  else
    fail 'cannot verify the download' 'install sha256sum, shasum or openssl'
  fi
}

# Prints the line of SHA256SUMS for the target's file with the ending $1.
sum_line() {
  grep -E "^[0-9a-f]{64} [ *]fnd-[0-9A-Za-z.+-]+-$target$1\$" "$work/sums" | tail -n 1
}

download() {
  fetch SHA256SUMS "$work/sums"
  line=$(sum_line '\.gz')
  # Releases before 0.6.0 have only the plain file.
  if [ -z "$line" ] || ! has gzip; then line=$(sum_line ''); fi
  [ -n "$line" ] || fail "$release/SHA256SUMS lists no executable for $target"
  name=fnd-${line#*fnd-}
  say "getting $name"
  fetch "$name" "$work/download"
  actual=$(print_sha256 <"$work/download")
  [ "${actual%% *}" = "${line%% *}" ] ||
    fail "the checksum of $name differs from SHA256SUMS; nothing was installed" \
      'try again; if it still differs, the release folder is damaged'
  case $name in
  *.gz) gzip -dc <"$work/download" >"$work/fnd" ;;
  *) mv "$work/download" "$work/fnd" ;;
  esac || fail "cannot unpack $name; nothing was installed" "check the free space in $dir"
}

try_executable() {
  chmod 755 "$work/fnd"
  version=$("$work/fnd" --version </dev/null) && return
  case $?:$target in
  132:*) fail_processor ;;
  126:*) fail "cannot execute $name in $dir" 'if that is mounted noexec, pass another --dir' ;;
  *-musl) fail "$name does not start" 'it needs the C++ runtime: apk add libstdc++ libgcc' ;;
  *) fail "$name does not start on this system; nothing was installed" ;;
  esac
}

# On RHEL and its relatives, sudo does not search /usr/local/bin.
link_for_sudo() {
  [ "$dir" = /usr/local/bin ] && [ "$(id -u)" = 0 ] && command -v sudo >/dev/null || return 0
  if sudo_finds_fnd || ! ln -s "$dir/fnd" /usr/bin/fnd 2>/dev/null; then return 0; fi
  if sudo_finds_fnd; then
    say "linked /usr/bin/fnd, because sudo does not search $dir"
  else
    rm /usr/bin/fnd
  fi
}

sudo_finds_fnd() {
  sudo -n fnd --version </dev/null >/dev/null 2>&1
}

print_next_steps() {
  printf 'installed %s: %s\n' "$dir/fnd" "$version"
  found=$(command -v fnd || true)
  if [ -z "$found" ]; then
    say "warning: $dir is not on your PATH; add it in your shell's profile"
  elif [ "$found" != "$dir/fnd" ]; then
    say "warning: the command fnd is still $found; put $dir first on your PATH"
  fi
  if $is_client; then
    say 'to use a server, run: fnd login <url>'
  else
    say "to start or upgrade the systemd service, run as root: $dir/fnd service install"
  fi
}

main() {
  set -eu
  umask 022
  read_arguments "$@"
  choose_target
  check_requirements
  choose_directory
  # Within one file system the rename is atomic, and a running fnd keeps its former file.
  work=$(mkdir -p "$dir" && mktemp -d "$dir/.fnd-install.XXXXXX") ||
    fail "cannot write to $dir" 'run this as root, or pass another --dir'
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM
  download
  try_executable
  mv -f "$work/fnd" "$dir/fnd" || fail "cannot replace $dir/fnd"
  link_for_sudo
  print_next_steps
}

# The braces make a part of this line a syntax error.
{ main "$@"; }
