# The argument is the major version. Debian has only one in each release.
micromamba create -y -q -p "$PWD/conda" --relocate-prefix /usr/local -c conda-forge "postgresql=$1"
mkdir -p root/usr/bin root/usr/local root/etc root/var/lib/postgresql
mkdir -m 1777 root/tmp
ln -s usr/bin root/bin
cp "$(command -v busybox)" /usr/bin/setpriv /usr/bin/printenv root/usr/bin
for name in $(busybox --list); do
  [ -e "root/usr/bin/$name" ] || ln -s busybox "root/usr/bin/$name"
done
cp -r --parents /usr/lib/locale/C.utf8 root

cd conda
files='bin/postgres bin/initdb bin/psql bin/pg_dump bin/pg_restore lib/plpgsql.so lib/dict_snow*'
rm -rf share/doc share/man share/terminfo share/locale
cp -r --parents $files share ../root/usr/local
for library in $(ldd $files /usr/bin/setpriv | grep -o '/[^ ]* (' | tr -d '(' | sort -u); do
  case $library in
    "$PWD"/*) cp -L "$library" ../root/usr/local/lib ;;
    *) cp -L --parents "$library" ../root ;;
  esac
done
cd ..
rm -r conda
strip root/usr/local/lib/libstdc++*

add_user root 0
add_user postgres 999
[ "$1" -ge 18 ] || mkdir root/var/lib/postgresql/data
chown -R 999:999 root/var/lib/postgresql
