unpack mariadb-server-core mariadb-client hostname
# Each megabyte is imported and stored, so drop large files that the recipe does not need.
(cd root/usr/bin && rm -f innochecksum perl* perror replace resolve_stack_dump)
rm -rf root/usr/share/perl* root/usr/lib/*/perl* root/usr/lib/*/libperl*
find root/usr/bin -name 'mariadb-*' ! -name mariadb-dump ! -name mariadb-install-db -delete
add_user mysql 999
install -d -o 999 -g 999 root/var/lib/mysql root/run/mysqld
