services:
  front:
    image: python:3.13-slim
    command: gunicorn --bind 0.0.0.0:8000 --chdir /app ledger:app
    ports: ["8000:8000"]
    environment: [RELEASE]
    volumes: ["./ledger.py:/app/ledger.py"]
    secrets: [db-password]
    depends_on: [db]
  db:
    image: postgres:17
    command: postgres -c listen_addresses='*'
    ports: ["5432:5432"]
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
    secrets: [db-password]
    volumes: ["./init:/docker-entrypoint-initdb.d:ro"]
secrets:
  db-password:
    file: password.txt
