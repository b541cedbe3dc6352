unpack wordpress wordpress-theme-twentytwentyfive apache2 libapache2-mod-php
add_user www-data 33

# Debian spreads WordPress over several directories, and has a configuration of its own.
inside 'rm -rf /usr/share/wordpress/wp-config.php /usr/share/wordpress/.htaccess /var/www/html/*
  find /usr/share/wordpress -xtype l -delete
  cp -rL /usr/share/wordpress /usr/src/wordpress
  chown -R 33:33 /usr/src/wordpress /var/www/html
  printf "extension=%s\n" mysqlnd mysqli ctype > "$(echo /etc/php/*/apache2)/php.ini"
  echo zend_extension=opcache >> "$(echo /etc/php/*/apache2)/php.ini"'

# Each megabyte is imported, stored and copied, so drop large files that no request here needs.
(
  cd root/usr
  rm -rf share/wordpress share/perl* lib/*/perl* lib/*/libperl* lib/php/*/fileinfo.so \
    lib/*/libSvt* lib/*/libaom* lib/*/librav1e* src/wordpress/wp-includes/js/dist \
    src/wordpress/wp-content/themes/*/assets/fonts
  find bin -size +2M -delete
)

cat > root/etc/apache2/apache2.conf <<'END'
Include mods-available/mpm_prefork.load
Include mods-available/authz_core.load
Include mods-available/dir.load
Include mods-available/php*.load
Include mods-available/php*.conf
ServerName localhost
Listen 80
User www-data
Group www-data
PidFile /tmp/apache2.pid
ErrorLog /dev/stderr
DocumentRoot /var/www/html
DirectoryIndex index.php
END

cat > root/usr/src/wordpress/wp-config.php <<'END'
<?php
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) {
  define($name, getenv("WORDPRESS_$name"));
}
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') $_SERVER['HTTPS'] = 'on';
$table_prefix = 'wp_';
// The test has no internet, so WordPress's own requests fail at once.
$wp_filter['pre_http_request'][10][] = [
  'function' => fn() => new WP_Error('offline', 'offline'),
  'accepted_args' => 0,
];
ini_set('display_errors', '0');
require_once ABSPATH . 'wp-settings.php';
END
