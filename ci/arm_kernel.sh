#!/usr/bin/env bash
# ci/arm_kernel.sh PYTEST-ARGUMENT...: runs tests with the wheel for aarch64, on Debian's arm64 kernel
# in an emulated machine. That machine has no disk and no network card.
# Run ci/aarch64.sh first. Needs Debian's packages qemu-system-arm and cpio.
set -euo pipefail
cd "$(dirname "$0")/.."

here=$PWD/build/wheels
kernel=$here/kernel
root=$here/initramfs

ci/unpack_arm64.sh "$kernel" linux-image-cloud-arm64 busybox-static
rm -rf "$root"
cp -a "$here/aarch64" "$root"
mkdir -p "$root"/{bin,dev,proc,sys,tmp,checkout,usr/local/lib/python3.11}
cp -a "$here/site-aarch64" "$root/usr/local/lib/python3.11/dist-packages"
cp "$kernel/bin/busybox" "$root/bin"
git ls-files tests docs examples '*.md' pyproject.toml | cpio --quiet -pdm "$root/checkout"
echo '127.0.0.1 localhost' > "$root/etc/hosts"

cat > "$root/init" << END
#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/usr/bin:/bin HOME=/tmp
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
hostname arm64
ip link set lo up
uname -srm
cd /checkout
python3 -P -m pytest -p no:cacheprovider --color=no ${*@Q}
echo "pytest exited with \$?"
poweroff -f
END
chmod +x "$root/init"
(cd "$root" && find . | cpio --quiet --create --format=newc) > "$root.cpio"

# With -icount, the machine's clock counts instructions, so the tests' timeouts hold on a slow host.
timeout 3600 qemu-system-aarch64 -machine virt -cpu cortex-a72 -m 2G -icount shift=0,sleep=off \
    -nic none -nographic -no-reboot -kernel "$kernel"/boot/vmlinuz-* -initrd "$root.cpio" \
    -append 'console=ttyAMA0 quiet panic=-1' < /dev/null | tee "$here/console.txt"
grep '^pytest exited with 0' "$here/console.txt"
