# Debian with the packages that the arguments name. Without sources, apt needs no network for them.
mmdebstrap --variant=minbase --aptopt='Acquire::Retries "3"' --include="$*" trixie root
rm -rf root/etc/apt/sources.list* root/var/lib/postgresql/17
# Each megabyte is stored on every node, so drop the query compiler and other large files.
rm -rf root/usr/share/doc root/usr/share/locale root/usr/share/man \
  root/usr/share/perl root/usr/bin/etcdutl root/usr/lib/*/gconv root/usr/lib/*/libperl* \
  root/usr/lib/*/perl root/usr/lib/*/libLLVM* root/usr/lib/*/libz3* \
  root/usr/lib/postgresql/17/lib/bitcode root/usr/lib/postgresql/17/lib/llvmjit*
