# The settings of a process, and the order in which services start.
include:
  - mounts.yaml
  - networks.yaml

x-observer: &observer
  extends: { file: base.yaml, service: observer }

services:
  settings:
    <<: *observer
    command: >-
      settings variables user groups folder hostname identity limit:NOFILE limit:CORE terminals input_ends
      "arguments:two words:$$kept:${UNSET:-default}:it's" arguments:a\ b
    env_file:
      - first.env
      - { path: missing.env, required: false }
      - second.env
    environment:
      FROM_SERVICE: service
      OVERRIDDEN: compose.yaml
      NUMBER: 1.50
      EMPTY: ""
      UNSET:
    user: "1234:2345"
    group_add: ["3456"]
    working_dir: /made/on/demand
    hostname: chosen
    ulimits:
      nofile: { soft: 500, hard: 600 }
      core: 0
  terminal:
    <<: *observer
    profiles: [chosen]
    command: terminal user folder identity terminals input_ends awaited:/tmp/hook count:unused
    tty: true
    stdin_open: true
    post_start:
      - command: [sh, -c, 'echo "$$WORD in $$PWD" > /tmp/hook']
        working_dir: /usr
        environment: { WORD: hook }
  unused:
    <<: *observer
    profiles: [other]
    command: unused
  first-job:
    extends: { file: base.yaml, service: plain }
    command: sh -c 'echo first >> /jobs/order'
    volumes: [jobs:/jobs]
  second-job:
    extends: { file: base.yaml, service: plain }
    command: sh -c 'echo second >> /jobs/order'
    volumes: [jobs:/jobs]
    depends_on:
      first-job: { condition: service_completed_successfully }
  # It fails twice, and keeps its own files when it is restarted.
  restarted:
    <<: *observer
    entrypoint:
      - sh
      - -ec
      - printf x >> /starts; read -r starts < /starts || true; [ $$starts = xxx ]; exec python3 /observe.py "$$@"
      - sh
    command: restarted read:/starts read:/jobs/order input_ends
    stdin_open: true
    restart: on-failure
    healthcheck: { test: read -r starts < /starts; test $$starts = xxx, interval: 1s }
    volumes: [jobs:/jobs]
    depends_on:
      second-job: { condition: service_completed_successfully }

volumes:
  jobs:
