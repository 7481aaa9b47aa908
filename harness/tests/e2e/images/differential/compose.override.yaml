services:
  settings:
    environment:
      OVERRIDDEN: compose.override.yaml
    group_add: ["4567"]
