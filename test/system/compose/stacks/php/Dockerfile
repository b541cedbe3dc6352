FROM php:8-fpm
RUN install -d -o www-data /var/www/uploads
COPY src /var/www/html
