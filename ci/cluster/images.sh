# Installs the cluster's programs, and builds its images. No image is pulled: Debian's and
# conda-forge's packages stand for the public images that our files name.
set -euo pipefail
source "$(dirname "$0")/common.sh"
cd "$work"

conda() { [ -e "$1" ] || micromamba create --yes --quiet --channel conda-forge --prefix "$work/$1" "${@:2}"; }
builder() { BUILDAH_ISOLATION=chroot buildah --root "$work/store" --runroot "$work/storing" "$@"; }
save() {
    rm -f "images/${1//[\/:]/-}.tar"
    builder push --quiet "$1" "docker-archive:images/${1//[\/:]/-}.tar:$1"
}

# image NAME FOLDER OPTION...: makes an image of a folder.
image() {
    local made
    made=$(builder from scratch)
    builder copy --quiet "$made" "$2" /
    builder config "${@:3}" "$made"
    builder commit --quiet --rm "$made" "$1"
}

download() {
    DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 install --yes \
        --no-install-recommends containerd runc containernetworking-plugins buildah debootstrap \
        busybox-static iptables conntrack dnsutils curl libcap2-bin
    conda programs kubernetes-{server,node,client}=1.34 etcd
    conda coredns coredns
    conda python --relocate-prefix /usr/local python=3.13 pip
    [ -e debian ] || debootstrap --variant=minbase --include=ca-certificates bookworm debian > /dev/null
}

public_images() {
    rm -rf images
    mkdir -p images/{box/bin,box/tmp,dns}
    cp -al debian images/python
    rm -rf images/python/{usr/local,usr/share/{doc,locale,man},var/cache/apt,var/lib/apt}
    cp -al python images/python/usr/local
    cp --remove-destination /etc/ssl/certs/ca-certificates.crt images/python/etc/ssl/certs
    cp /bin/busybox images/box/bin
    for name in sh sleep httpd wget; do ln -s busybox images/box/bin/$name; done
    cp coredns/bin/coredns images/dns
    setcap cap_net_bind_service=+ep images/dns/coredns
    image python:3.13-slim images/python --env PATH=/usr/local/bin:/usr/bin:/bin \
        --env PIP_CERT=/etc/ssl/certs/ca-certificates.crt
    image busybox:1.37 images/box --env PATH=/bin --cmd 'sleep 100000'
    image "$coredns" images/dns --entrypoint '["/coredns"]' --user 65532:65532
    builder tag busybox:1.37 web:latest
    for name in busybox:1.37 web:latest "$coredns"; do save "$name"; done
    touch images/public
}

# build NAME FOLDER CONTEXT: builds the Dockerfile in that folder of examples/.
build() {
    builder bud --quiet --pull=never --format docker --file "$root/examples/$2/Dockerfile" --tag "$1" "$3" \
        > "$run/build-$2.log" 2>&1 || fail "examples/$2/Dockerfile: $(tail "$run/build-$2.log")"
    save "$1"
    ok "examples/$2/Dockerfile builds"
}

our_images() {
    build gossip:latest kubernetes "$root/dist"
    build controller:1 controller "$root/examples/controller"
    build views:1 compose views
    rm -rf agent
    hash -r
    python3 -m venv agent
    agent/bin/pip install --quiet "$wheel[agent]" "$engine"
}

wheel=$(ls "$root"/dist/gossip_core-*-abi3-manylinux*_"$(uname -m)".whl)
engine=$(ls "$root"/dist/gossip_raft-*_"$(uname -m)".whl)
[ -e images/public ] || { download; public_images; }
rm -rf views
mkdir views
cp "$wheel" views
(cd "$root"; python3 -c 'from tests.support.manual import block; print(block("README.md", "FastAPI("))') \
    > views/views.py
inputs=$(cat views/* "$engine" "$root"/examples/{*/Dockerfile,controller/*.py} | sha256sum)
if [ "$(cat images/inputs 2> /dev/null)" != "$inputs" ]; then
    our_images
    echo "$inputs" > images/inputs
fi
