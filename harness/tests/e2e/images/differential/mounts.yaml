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
      owner:/greeting owner:/run/secrets/renamed owner:/etc/app/setting reads_without_waiting:/anonymous/table
      reads_without_waiting:/named/table
    environment: { LEAVE: /named/note }
    volumes:
      - named:/named
      - ./made-on-demand:/bound
      - ./conf:/conf:ro
      - /anonymous
    secrets:
      - password
      - { source: token, target: renamed, uid: "1234", gid: "77", mode: 0o400 }
    configs:
      - greeting
      - { source: setting, target: /etc/app/setting, uid: "1234" }
  reader:
    <<: *observer
    command: >-
      reader read:/elsewhere/note writable:/elsewhere/new writable:/in-image writable:/scratch/new
      file_system:/scratch file_system:/long mode:/scratch mode:/long files:/run/secrets
      owner:/owned mode:/owned owner:/in-memory mode:/in-memory memory_limit takes:20:400
    environment: { LEAVE: /bound/note }
    read_only: true
    mem_limit: 128m
    memswap_limit: 128m
    tmpfs: [/scratch, "/owned:mode=750,uid=1234,gid=77"]
    volumes:
      - named:/elsewhere:ro
      - in-memory:/in-memory
      - ./made-on-demand:/bound
      - { type: tmpfs, target: /long, tmpfs: { mode: 0o750 } }
  borrower:
    <<: *observer
    command: borrower read:/named/note read:/bound/note writable:/conf/new
    volumes_from: [writer]

volumes:
  named:
  in-memory:
    driver_opts: { type: tmpfs, device: tmpfs, o: "uid=1234,gid=77,mode=770" }

secrets:
  password: { file: password.txt }
  token: { environment: TOKEN }

configs:
  greeting: { content: "hello ${TOKEN}" }
  setting: { file: conf/setting }
