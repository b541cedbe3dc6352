# Functions for the other scripts, each of which fills the directory `root`.

# Unpacks packages of Debian 13. None of their scripts runs, so no service starts.
unpack() {
  mmdebstrap --variant=extract --aptopt='Acquire::Retries "3"' \
    --include="base-files bash coreutils dash findutils grep libc-bin sed $*" trixie root
  rm -rf root/usr/share/doc root/usr/share/info root/usr/share/locale root/usr/share/man \
    root/usr/lib/*/gconv root/var/cache/apt root/var/lib/apt
  mkdir -p root/usr/local/bin
  add_user root 0
}

add_user() {
  echo "$1:*:$2:$2::/tmp:/bin/sh" >> root/etc/passwd
  echo "$1:x:$2:" >> root/etc/group
}

# Runs a script in `root`, without a network.
inside() {
  unshare --net --root=root env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/tmp LANG=C.UTF-8 \
    sh -ec "$1"
}

