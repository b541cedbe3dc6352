services:
  front:
    image: nginx:1
    ports: ["3000:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro", "./public:/srv/public:ro"]
    restart: always
  backend:
    image: python:3.13-slim
    container_name: api
    user: "1000"
    working_dir: /api
    command: [gunicorn, --bind, "0.0.0.0:9000", "items:app"]
    environment: [RELEASE]
    volumes: ["./api:/api:ro", "state:/state"]
volumes:
  state:
