services:
  plain:
    image: ${IMAGE}
    # The engine would otherwise ask external servers for unknown names.
    dns: 127.0.0.1
  observer:
    extends: plain
    entrypoint: [python3, /observe.py]
    environment:
      OBSERVERS: ${OBSERVERS}
    volumes:
      - ./observe.py:/observe.py:ro
      - ./arrived:/arrived
