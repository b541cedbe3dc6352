# conda-forge's server, and Node with the official driver, because the package has no shell.
micromamba create -y -q -p "$PWD/conda" -c conda-forge mongodb=8
mkdir -p root/usr/bin root/usr/local/bin root/usr/local/lib root/etc root/data/db
mkdir -m 1777 root/tmp
ln -s usr/bin root/bin
cp "$(command -v busybox)" root/usr/bin
for name in $(busybox --list); do
  [ -e "root/usr/bin/$name" ] || ln -s busybox "root/usr/bin/$name"
done

programs="$PWD/conda/bin/mongod $(node -p process.execPath)"
cp $programs root/usr/local/bin
for library in $(ldd $programs | grep -o '/[^ ]* (' | tr -d '(' | sort -u); do
  case $library in
    "$PWD"/*) cp -L "$library" root/usr/local/lib ;;
    *) cp -L --parents "$library" root ;;
  esac
done
rm -r conda
strip root/usr/local/bin/mongod root/usr/local/lib/libstdc++*
npm install --prefix root --ignore-scripts --no-audit --no-fund --no-package-lock mongodb@6

add_user root 0
