# What services see of volumes, bind mounts, secrets and configs.
x-observer: &observer
  extends: { file: base.yaml, service: observer }

services:
  writer:
    <<: *observer
    command: >-
      writer read:/conf/setting writable:/conf/setting writable:/conf/new read:/bound/note files:/anonymous
      files:/run/secrets read:/run/secrets/password read:/run/secrets/renamed
      writable:/run/secrets/password read:/greeting read:/etc/app/setting mode:/greeting writable:/in-image
    environment: { LEAVE: /named/note }
    volumes:
      - named:/named
      - ./made-on-demand:/bound
      - ./conf:/conf:ro
      - /anonymous
    secrets:
      - password
      - { source: token, target: renamed }
    configs:
      - greeting
      - { source: setting, target: /etc/app/setting }
  reader:
    <<: *observer
    command: >-
      reader read:/elsewhere/note writable:/elsewhere/new writable:/in-image writable:/scratch/new
      file_system:/scratch file_system:/long mode:/scratch mode:/long files:/run/secrets
    environment: { LEAVE: /bound/note }
    read_only: true
    tmpfs: [/scratch]
    volumes:
      - named:/elsewhere:ro
      - ./made-on-demand:/bound
      - { type: tmpfs, target: /long, tmpfs: { mode: 0o750 } }
  borrower:
    <<: *observer
    command: borrower read:/named/note read:/bound/note writable:/conf/new
    volumes_from: [writer]

volumes:
  named:

secrets:
  password: { file: password.txt }
  token: { environment: TOKEN }

configs:
  greeting: { content: "hello ${TOKEN}" }
  setting: { file: conf/setting }
