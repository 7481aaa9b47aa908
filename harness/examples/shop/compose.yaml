x-squall:
  test: test.py

x-app: &app
  image: ${PYTHON_IMAGE:-python:3}
  working_dir: /app
  volumes:
    - ./app:/app:ro
  environment:
    BUG: ${BUG:-none}
    DATABASE_URL: postgres://shop:example@db/shop
    PYTHONUNBUFFERED: 1

services:
  api:
    <<: *app
    command: python3 api.py
    restart: unless-stopped
    deploy:
      replicas: 2
    ports:
      - 127.0.0.1::8080
    depends_on:
      cache:
        condition: service_started
      payments:
        condition: service_healthy
      worker:
        condition: service_healthy
  worker:
    <<: *app
    command: python3 worker.py
    restart: unless-stopped
    deploy:
      replicas: 2
    healthcheck: &ready
      test: test -e /tmp/ready
      interval: 1s
      retries: 120
    depends_on:
      queue:
        condition: service_started
      migrate:
        condition: service_completed_successfully
  payments:
    <<: *app
    command: python3 payments.py
    restart: unless-stopped
    healthcheck: *ready
  migrate:
    <<: *app
    command: python3 migrate.py
    restart: on-failure
    depends_on:
      db:
        condition: service_healthy
  db:
    image: ${POSTGRES_IMAGE:-postgres:17}
    restart: unless-stopped
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: example
    volumes:
      - db:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U shop
      interval: 1s
      retries: 120
  queue:
    image: ${NATS_IMAGE:-nats:2}
    restart: unless-stopped
  cache:
    image: ${REDIS_IMAGE:-redis:7}
    restart: unless-stopped

volumes:
  db:
