unpack php-fpm php-mysql
add_user www-data 33
rm -rf root/usr/share/perl* root/usr/lib/*/perl* root/usr/lib/*/libperl* root/usr/lib/systemd \
  root/usr/lib/*/systemd root/usr/lib/php/*/fileinfo.so root/usr/bin/php* root/usr/bin/perl*
inside 'ln -s /usr/sbin/php-fpm* /usr/local/bin/php-fpm
  cd /etc/php/*/fpm
  printf "extension=%s\n" mysqlnd mysqli > php.ini
  printf "%s\n" "[global]" daemonize=no error_log=/proc/self/fd/2 "[www]" user=www-data \
    group=www-data listen=9000 pm=static pm.max_children=2 clear_env=no > php-fpm.conf'
