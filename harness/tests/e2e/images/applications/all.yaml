x-app: &app
  image: ${PYTHON_IMAGE:-python:3}
  working_dir: /app
  volumes:
    - ./app:/app:ro
  environment:
    PYTHONUNBUFFERED: 1
    DATABASE_URL: postgres://shop:${DB_PASSWORD}@db/orders
    REDIS_HOST: cache
    NATS_HOST: queue

services:
  db:
    image: ${POSTGRES_IMAGE:-postgres:17}
    restart: unless-stopped
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${DB_PASSWORD:?}
      POSTGRES_DB: orders
    volumes:
      - db:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U $$POSTGRES_USER -d $$POSTGRES_DB
      interval: 1s
      retries: 60
  cache:
    image: ${REDIS_IMAGE:-redis:7}
    command: redis-server --appendonly yes --protected-mode no
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 1s
  queue:
    image: ${NATS_IMAGE:-nats:2}
    command: --jetstream --store_dir /data
    volumes:
      - queue:/data
  setup:
    <<: *app
    command: python3 app.py setup
    restart: on-failure
    depends_on:
      db:
        condition: service_healthy
      cache:
        condition: service_healthy
      queue:
        condition: service_started
  api:
    <<: *app
    command: python3 app.py serve
    restart: unless-stopped
    ports:
      - 8000:8000
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('localhost', 8000))"]
      interval: 1s
    depends_on:
      setup:
        condition: service_completed_successfully
  customer:
    <<: *app
    command: python3 app.py buy
    depends_on:
      api:
        condition: service_healthy

volumes:
  db:
  queue:
