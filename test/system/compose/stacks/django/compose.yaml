x-site: &site
  build: site
  env_file: .env
  volumes: ["media:/media"]

services:
  front:
    image: nginx:1
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro", "media:/srv/media:ro"]
    depends_on: [web]
  migrate:
    <<: *site
    command: python -m django migrate
    depends_on:
      db: { condition: service_healthy }
  web:
    <<: *site
    command: gunicorn --bind 0.0.0.0:8000 'django.core.wsgi:get_wsgi_application()'
    depends_on: &after-migration
      migrate: { condition: service_completed_successfully }
      redis: { condition: service_started }
  worker:
    <<: *site
    command: python -m shop.jobs
    restart: always
    depends_on: *after-migration
  redis:
    image: redis:8
    command: redis-server --protected-mode no --save "" --dir /data --appendonly yes --appendfsync always
    volumes: ["jobs:/data"]
  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD: ${PASSWORD}
    volumes: ["rows:/var/lib/postgresql/data"]
    healthcheck:
      test: psql -U postgres -c 'SELECT 1'
volumes:
  media:
  jobs:
  rows:
