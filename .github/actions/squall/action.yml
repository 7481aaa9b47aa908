# Runs squall in a workflow: installs a release, runs a command, keeps its runs with their reports, and writes the verdict into
# the summary of the job. The exit code is squall's: 0 valid, 1 invalid, 2 unknown.
#
#     - uses: <owner>/squall/.github/actions/squall@v0.4.0
#       with:
#         run: test -t my-db.toml -w set -n partition,kill
name: squall
description: Test a distributed system by fault injection
inputs:
  run:
    description: The command line after `squall`. It may span lines and use quotes; nothing in it is expanded
    required: true
  version:
    description: A release such as v0.4.0; that of the action if empty
    default: ""
  artifact:
    description: Name of the artifact that holds the runs and their reports; a unique name that begins with squall-runs if empty
    default: ""
outputs:
  artifact:
    description: Name of the artifact that holds the runs and their reports
    value: ${{ steps.squall.outputs.artifact }}
runs:
  using: composite
  steps:
    - shell: bash
      env:
        GH_TOKEN: ${{ github.token }}
        VERSION: ${{ inputs.version }}
        REPOSITORY: ${{ github.action_repository || github.repository }}
      run: |
        bash "$GITHUB_ACTION_PATH/install"
        # Ubuntu 24.04 keeps programs from making user namespaces, of which local nodes are made.
        sudo sysctl -q -w kernel.apparmor_restrict_unprivileged_userns=0 || true
    - id: squall
      shell: bash
      env:
        RUN: ${{ inputs.run }}
        ARTIFACT: ${{ inputs.artifact }}
      run: bash "$GITHUB_ACTION_PATH/run"
    - shell: bash
      if: always() && steps.squall.outputs.artifact != ''
      run: bash "$GITHUB_ACTION_PATH/stage" results/runs "$RUNNER_TEMP/squall-runs"
    - uses: actions/upload-artifact@v7
      if: always() && steps.squall.outputs.artifact != ''
      with:
        name: ${{ steps.squall.outputs.artifact }}
        path: ${{ runner.temp }}/squall-runs
        if-no-files-found: ignore
