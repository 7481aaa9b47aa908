# Kinto with the settings of its functional tests, which are the load.

x-squall:
  load:
    - name: functional
      suite: true
      within: 15s
      run: PYTHONPATH=packages /usr/bin/python3 -m pytest -q --tb=line -c /dev/null --rootdir . tests/functional.py

services:
  kinto:
    image: ./python.tar
    volumes: ["./packages:/packages:ro", "./tests/functional.ini:/kinto.ini:ro"]
    environment:
      PYTHONPATH: /packages
      KINTO_INI: /kinto.ini
      KINTO_STORAGE_URL: &db postgresql://postgres:postgres@db/testdb
      KINTO_CACHE_URL: *db
      KINTO_PERMISSION_URL: *db
    command: sh -c "python3 /packages/bin/kinto migrate && exec python3 /packages/bin/kinto start"
    restart: always
    ports: ["8888:8888"]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: ./postgres.tar
    environment: {POSTGRES_PASSWORD: postgres, POSTGRES_DB: testdb}
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 1s, retries: 120}
