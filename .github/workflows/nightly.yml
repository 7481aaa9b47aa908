# The checks that take too long for each push. Locally: cargo run --release -- suite, and .ci/test with the variables below.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # Correct designs must pass, every bug must be found.
  suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
      # Local nodes are made of user namespaces, which Ubuntu 24.04 keeps from programs.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./setup.sh
      # README's first command.
      - run: cargo run --release --locked -- demo --results "$RUNNER_TEMP/demo"
      # The results of earlier nights, to compare with.
      - uses: actions/cache/restore@v5
        with:
          path: results/runs/suites
          key: nightly-suites-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: nightly-suites-
      # The summary begins with what has changed since the last night.
      - run: cargo run --release --locked -- suite --jobs 4 --tries 8 --summary "$GITHUB_STEP_SUMMARY" --junit results/suite.xml
      - uses: actions/cache/save@v5
        if: always()
        with:
          path: results/runs/suites
          key: nightly-suites-${{ github.run_id }}-${{ github.run_attempt }}
      # Each of these runs gets the same verdict from `squall check` and from the library.
      - run: SQUALL_SUITE_RUNS="$PWD/results/runs" .ci/test --no-install agreement::every_run_of_the_whole_suite
      # Correct designs are searched for violations: a finding fails the job, and its run is in the artifact.
      - run: |
          for design in $(target/release/squall list designs --json | jq -r '.[].name'); do
            cargo run --release --locked -- hunt --for 2m --keep-going --accept inconclusive -o "design=$design" |
              tee -a "$GITHUB_STEP_SUMMARY"
          done
        shell: bash # with pipefail
      - run: cargo run --release --locked -- runs trend --html
        if: always()
      - run: bash .github/actions/squall/stage results "$RUNNER_TEMP/results"
        if: always()
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: runs
          path: ${{ runner.temp }}/results
          retention-days: 30
      # The trend and the reports that it links to, without histories and logs.
      - run: |
          mkdir site
          cp results/runs/trend.html site/index.html
          (cd results/runs && cp --parents ./*/report.html ../../site)
        if: always() && vars.NIGHTLY_PAGES == 'true'
      - uses: actions/upload-pages-artifact@v4
        if: always() && vars.NIGHTLY_PAGES == 'true'
        with:
          path: site
  # The trend and the reports on GitHub Pages, in repositories that have the variable NIGHTLY_PAGES.
  publish:
    needs: suite
    if: always() && vars.NIGHTLY_PAGES == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - uses: actions/deploy-pages@v4
        id: deployment
  # What is known of real systems, as far as they are installed.
  systems:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./setup.sh --all
      - uses: actions/cache/restore@v5
        with:
          path: results/runs/suites
          key: nightly-systems-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: nightly-systems-
      - run: cargo run --release --locked -- suite track-record --summary "$GITHUB_STEP_SUMMARY" --junit results/systems.xml
      - uses: actions/cache/save@v5
        if: always()
        with:
          path: results/runs/suites
          key: nightly-systems-${{ github.run_id }}-${{ github.run_attempt }}
      - run: cargo run --release --locked -- runs trend --html
        if: always()
      - run: bash .github/actions/squall/stage results "$RUNNER_TEMP/results"
        if: always()
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: systems
          path: ${{ runner.temp }}/results
          retention-days: 30
  # A part of the table of yields, with a new seed each night.
  yields:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./setup.sh
      - run: cargo bench --locked -p squall --bench bugs -- --sets fresh --seeds "$(date +%-j)" | tee -a "$GITHUB_STEP_SUMMARY"
        shell: bash # with pipefail
  # Random series whole and with fresh seeds, more kills and mutated histories, and kernels that a virtual machine boots.
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./setup.sh --all --heavy --qemu
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/histories
      - run: .ci/clients
      - run: harness/known-bugs/install --newest
      - run: harness/known-bugs/install consul-1.7.3 nats-2.12.1 nats-2.15.1 redis-7.0.12 redis-7.2.11
      - run: harness/known-bugs/install etcd-3.4.3 mongodb-7.0.34 mongodb-8.0.23 rabbitmq-4.1.3 rabbitmq-4.2.5
      - run: harness/known-bugs/install postgresql-13.2
      - run: |
          number=$(date +%Y%m%d)
          echo "SQUALL_LONG=$number SQUALL_FUZZ_SEED=${number}0000000" | tee -a "$GITHUB_STEP_SUMMARY"
          SQUALL_LONG=$number SQUALL_FUZZ=2000000 SQUALL_FUZZ_SEED=${number}0000000 SQUALL_KILLS=100 SQUALL_PAIRS=5 SQUALL_GUEST=1 \
            CARGO_PROFILE_DEV_DEBUG_ASSERTIONS=true .ci/test
  # Each way to install squall gives a program that runs the demo in an empty folder.
  installed:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/installed
  # The examples for Slurm and Kubernetes work with the real programs.
  schedulers:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./setup.sh --schedulers
      - run: cargo build --locked
      - run: .ci/schedulers target/debug/squall
  # The simulators agree with Linux: the supervisor with the kernel, and the faulty disk with ext4.
  simulators:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./setup.sh --cpython
      - run: cargo build --locked
      - run: .ci/cpython target/debug/squall
      # Mounting an image needs root.
      - run: |
          SQUALL_LONG=$(date +%Y%m%d) CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER="sudo -E" \
            cargo test --locked -p squall-faults --lib disk::tests::ext4 -- --nocapture
  # No input makes a decoder of calls panic or change the bytes.
  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 110
    steps:
      - uses: actions/checkout@v6
      - run: .ci/fuzz 600
  # The linters can be installed, and each rejects a bad file.
  linters:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
      - run: .ci/lint --self-test
