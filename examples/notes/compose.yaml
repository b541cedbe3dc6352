name: notes
services:
  web:
    build: web
    ports: ['3000:3000']
    environment:
      DATABASE_URL: postgres://postgres:${DB_PASSWORD}@db:5432/postgres
    depends_on: [db]
    restart: always
    x-fnd:
      host: notes.example.com
  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: ['rows:/var/lib/postgresql/data']
volumes:
  rows:
