# Also generates the project `app`.
unpack python-is-python3 python3-pip python3-django gunicorn python3-psycopg python3-whitenoise \
  libjs-jquery
rm root/usr/lib/python3*/EXTERNALLY-MANAGED
cat root/usr/share/ca-certificates/mozilla/ISRG* > root/etc/ssl/certs/ca-certificates.crt
find root/usr/lib/python3/dist-packages/django -name '*.po' -delete

# Debian's psycopg uses the system's libpq, which PyPI has in psycopg-binary.
version=$(sed -n 's/^Version: //p' root/usr/lib/python3/dist-packages/psycopg-*/METADATA)
record=root/usr/lib/python3/dist-packages/psycopg_binary-$version.dist-info
mkdir "$record"
printf 'Metadata-Version: 2.1\nName: psycopg-binary\nVersion: %s\n' "$version" > "$record/METADATA"

# The last commands leave compiled modules, which saves time in every container.
inside 'ldconfig
  mkdir app
  python -m django startproject mysite app
  python app/manage.py migrate
  python -c "import psycopg, gunicorn.app.wsgiapp"
  pip install --no-index django'
mv root/app .
