# shellcheck shell=bash
#
# Installs Podman, and makes the base of the image without a registry: debootstrap gets it from this machine's
# mirror. Include this after suite.sh, as root. The base is kept under target/.
#
#   image_base   the path of an archive with the files of the base

image_base="${target:?}/test-image/base.tar"

make_image_base() {
    local home tools=(podman runc netavark iptables iproute2 debootstrap)
    home=$(dirname "$image_base")
    dpkg --status "${tools[@]}" >/dev/null 2>&1 || scripts/install-packages "${tools[@]}"
    [ ! -e "$image_base" ] || return 0

    rm -rf "$home"
    mkdir -p "$home"
    echo "making the base; see $home/debootstrap.log"
    # debootstrap mounts /proc and /sys. In a namespace, they cannot outlast it.
    unshare --mount debootstrap --variant=minbase bookworm "$home/base" "$(scripts/debian-mirror)" \
        >"$home/debootstrap.log"
    tar --create --file "$home/base.part" --directory "$home/base" --exclude='*.deb' .
    mv "$home/base.part" "$image_base"
    rm -rf "$home/base"
}
