#!/bin/sh
# Installs optional programs on Debian or Ubuntu: `nft` and `iptables` for network faults in the kernel, `ip` for their tests,
# and a C compiler if there is none. With `--all` it also installs the servers and programs that tests use, `sshd` among
# them; their services stay off. Run it as root or as a user with sudo. With `--unattended` sudo never asks for a password.
# Where micromamba is installed, `--all` also puts a current Docker Compose from conda-forge into the user's cache.
#
# With `--heavy` it also installs the large servers whose built-in clients are tested at night: ZooKeeper, RabbitMQ, MariaDB
# with Galera, Patroni and Mosquitto. Their services stay off, too. Go, a JDK and JUnit come with them, for the recipes of CI.md,
# and so do Podman, Maven and the rarer shells. Where micromamba is installed, Consul from conda-forge goes into the user's cache.
#
# With `--qemu` it also installs qemu (some 150 MB with what it needs) and puts Debian's cloud kernel (27 MB, unpacked 120 MB)
# into the user's cache, not into /boot: some tests need a kernel with netem, and boot one in a virtual machine. They take
# minutes: `SQUALL_GUEST=1 .ci/test netem` asks for them.
#
# With `--schedulers` it also installs Slurm and etcd for `.ci/schedulers`; their services stay off.
#
# With `--cpython` it also installs CPython's own tests for `.ci/cpython`.
set -eu

programs="ip:iproute2 nft:nftables iptables:iptables"
kernel=${XDG_CACHE_HOME:-$HOME/.cache}/squall/kernel
compose=""
consul=""
need=""
unpack=""
sudo="sudo"
for option in "$@"; do
    case "$option" in
    --all)
        programs="$programs etcd:etcd-server etcdctl:etcd-client python3:python3 redis-server:redis-server sqlite3:sqlite3 openssl:openssl"
        programs="$programs mkfs.ext4:e2fsprogs curl:curl newuidmap:uidmap"
        programs="$programs memcached:memcached nats-server:nats-server node:nodejs pytest:python3-pytest"
        programs="$programs ssh:openssh-client sshd:openssh-server sudo:sudo fish:fish tcsh:tcsh gdb:gdb tshark:tshark"
        /usr/bin/python3 -c 'import xdist' 2>/dev/null || need="$need python3-pytest-xdist"
        # The tests of registries push their images with Docker.
        ! command -v docker >/dev/null 2>&1 || programs="$programs docker-registry:docker-registry"
        ! command -v micromamba >/dev/null 2>&1 || compose=${XDG_CACHE_HOME:-$HOME/.cache}/squall/compose
        # Ubuntu has chromium as a snap alone; the tests take Chrome, too.
        grep -q '^ID=debian' /etc/os-release && programs="$programs chromium:chromium"
        ;;
    --heavy)
        programs="$programs java:default-jre-headless rabbitmq-server:rabbitmq-server mariadbd:mariadb-server"
        programs="$programs patroni:patroni mosquitto:mosquitto rsync:rsync"
        programs="$programs go:golang-go javac:default-jdk-headless podman:podman zsh:zsh ksh:ksh busybox:busybox"
        ! command -v micromamba >/dev/null 2>&1 || consul=${XDG_CACHE_HOME:-$HOME/.cache}/squall/consul
        /usr/bin/python3 -c 'import psycopg2' 2>/dev/null || need="$need python3-psycopg2"
        [ -e /usr/share/java/junit-jupiter-api.jar ] || need="$need junit5"
        [ -e /usr/share/java/jackson-databind.jar ] || need="$need libjackson2-databind-java"
        /usr/bin/python3 -c 'import ensurepip' 2>/dev/null || need="$need python3-venv"
        [ -d /usr/share/maven-repo/org/apache/maven/plugins/maven-jar-plugin ] ||
            need="$need maven libmaven-compiler-plugin-java libmaven-jar-plugin-java"
        [ -e /usr/share/java/zookeeper.jar ] || need="$need zookeeper"
        [ -e /usr/lib/galera/libgalera_smm.so ] || need="$need galera-4"
        ;;
    --qemu)
        programs="$programs qemu-system-x86_64:qemu-system-x86 cpio:cpio depmod:kmod"
        [ -d "$kernel" ] || unpack=yes
        ;;
    --schedulers)
        programs="$programs slurmctld:slurmctld slurmd:slurmd sbatch:slurm-client munged:munge"
        programs="$programs etcd:etcd-server openssl:openssl"
        ;;
    --cpython)
        /usr/bin/python3 -c 'import test.test_select' 2>/dev/null ||
            need="$need libpython$(/usr/bin/python3 -c 'import sys; print("%d.%d" % sys.version_info[:2])')-testsuite"
        ;;
    --unattended) sudo="sudo -n" ;;
    *) echo "setup: unknown option $option; the options are --all, --heavy, --qemu, --schedulers, --cpython and --unattended" >&2; exit 2 ;;
    esac
done
# Debian's Compose is too old. The tests that need one are skipped without it, so a failure is not an error.
if [ -n "$compose" ] && [ ! -x "$compose/bin/docker-compose" ]; then
    rm -rf "$compose"
    if micromamba create -q -y -p "$compose" --override-channels -c conda-forge 'docker-compose>=2.30'; then
        echo "setup: installed Docker Compose in $compose"
    else
        echo "setup: could not install Docker Compose; the tests that need it are skipped" >&2
    fi
fi
if [ -n "$consul" ] && [ ! -x "$consul/bin/consul" ]; then
    rm -rf "$consul"
    micromamba create -q -y -p "$consul" --override-channels -c conda-forge consul ||
        echo "setup: could not install Consul; the test that needs it is skipped" >&2
fi
for pair in $programs; do
    PATH="$PATH:/usr/sbin:/sbin" command -v "${pair%%:*}" >/dev/null 2>&1 || need="$need ${pair##*:}"
done
# PostgreSQL's programs are in no folder of PATH.
case "$programs" in
*redis*) ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || need="$need postgresql" ;;
esac
# Pages without any font have no text.
case "$need" in
*chromium*) need="$need fonts-dejavu-core" ;;
esac
# zstd is built from C source by its crate.
command -v cc >/dev/null 2>&1 || need="$need gcc libc6-dev"
if [ -z "$need$unpack" ]; then
    echo "setup: nothing to install"
    exit 0
fi

[ "$(id -u)" != 0 ] || sudo=""
command -v apt-get >/dev/null 2>&1 || { echo "setup: there is no apt-get; install these yourself:$need" >&2; exit 1; }
$sudo true 2>/dev/null || { echo "setup: it takes root or sudo to install$need" >&2; exit 1; }
# Nobody asked for a machine that can be logged into: the tests start an sshd of their own.
case "$need" in
*openssh-server*) ! command -v systemctl >/dev/null 2>&1 || $sudo systemctl mask -q ssh.service ssh.socket || true ;;
esac
# The tests start servers of their own, too.
for service in etcd redis-server postgresql memcached nats-server slurmctld slurmd munge rabbitmq-server mariadb mosquitto patroni docker-registry; do
    case "$need" in
    *$service*) ! command -v systemctl >/dev/null 2>&1 || $sudo systemctl mask -q "$service.service" || true ;;
    esac
done
# RabbitMQ brings Erlang's port mapper.
case "$need" in
*rabbitmq*) ! command -v systemctl >/dev/null 2>&1 || $sudo systemctl mask -q epmd.service epmd.socket || true ;;
esac
$sudo apt-get update -qq
install="$sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends"
failed=""
# One package that this distribution lacks must not keep the others from being installed.
# shellcheck disable=SC2086
[ -z "$need" ] || $install $need || for package in $need; do $install "$package" || failed="$failed $package"; done
if [ -n "$unpack" ]; then
    # The package is only unpacked: installing it would change how this machine boots.
    folder=$(mktemp -d)
    # The first name is Debian's, the second Ubuntu's. Ubuntu keeps the modules in packages of their own.
    image=$(apt-cache depends linux-image-cloud-amd64 linux-image-virtual 2>/dev/null |
        sed -n 's/.*Depends: \(linux-image-[0-9][^ ]*\).*/\1/p' | head -1)
    [ -n "$image" ] || { echo "setup: apt has neither linux-image-cloud-amd64 nor linux-image-virtual" >&2; exit 1; }
    for package in "$image" "linux-modules-${image#linux-image-}" "linux-modules-extra-${image#linux-image-}"; do
        apt-cache pkgnames "$package" | grep -qxF "$package" || continue
        (cd "$folder" && apt-get download -qq "$package" && dpkg -x "$package"_*.deb kernel)
    done
    mkdir -p "$(dirname "$kernel")"
    mv "$folder/kernel" "$kernel"
    rm -rf "$folder"
    need="$need $image (in $kernel)"
fi
[ -z "$failed" ] || { echo "setup: could not install$failed" >&2; exit 1; }
echo "setup: installed$need"
