#!/usr/bin/env bash
# Installs conda-forge's Go, and the sources of wazero from Debian 14, into .ci/go. `.ci/install campaign` runs this.
set -euo pipefail
cd "$(dirname "$0")/../../../.ci"

micromamba create -y -q -p "$PWD/go" -c conda-forge 'go-nocgo>=1.25'
mirror=http://deb.debian.org/debian
curl -fsSL "$mirror/dists/forky/main/binary-amd64/Packages.xz" | xz -d |
  awk -v RS= '/^Package: golang-(github-tetratelabs-wazero|golang-x-sys)-dev\n/' |
  awk '/^Filename: / { file = $2 } /^SHA256: / { print $2, file }' |
  while read -r sum file; do
    curl -fsSL -o go/package.deb "$mirror/$file"
    sha256sum --check --quiet <<<"$sum  go/package.deb"
    dpkg-deb --extract go/package.deb go
    rm go/package.deb
  done
