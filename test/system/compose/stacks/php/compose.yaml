services:
  front:
    image: nginx:1
    ports: ["80:80"]
    volumes:
      - ./conf/nginx.conf:/etc/nginx/nginx.conf:ro
      - uploads:/srv/media:ro
    depends_on: [php]
  php:
    build: .
    environment:
      DB_PASSWORD: ${PASSWORD}
      RELEASE: ${RELEASE}
    volumes:
      - uploads:/var/www/uploads
    depends_on: [db]
  db:
    image: mariadb:11.8
    restart: unless-stopped
    environment:
      MARIADB_RANDOM_ROOT_PASSWORD: "yes"
      MARIADB_DATABASE: shop
      MARIADB_USER: shop
      MARIADB_PASSWORD: ${PASSWORD}
    command: [mariadbd, --innodb-log-file-size=8M]
    volumes:
      - ./data:/var/lib/mysql
volumes:
  uploads:
