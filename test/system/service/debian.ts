/** Installations of Debian, kept in /var/cache/fnd-tests. Each takes a few minutes at first. */
import { mkdirSync } from 'node:fs'
import { $ } from 'bun'
import { CannotRunError } from '../cannot-run.ts'

export interface Debian {
  /** Names the directory. Without `base`, it is also the release. */
  readonly name: string
  /** A copy of this installation gets the packages from apt, with those that they recommend. */
  readonly base?: Debian
  /** Separated by commas. */
  readonly packages: string
  /** With `base`: another release, from which apt then takes a package named `NAME/RELEASE`. */
  readonly otherRelease?: string
}

const cache = '/var/cache/fnd-tests'
const tools = 'systemd,systemd-sysv,dbus,sudo,curl,procps,iproute2,openssl,busybox-static'

export const debian12: Debian = { name: 'bookworm', packages: `${tools},docker.io` }
export const debian13: Debian = { name: 'trixie', packages: tools }

/** Tests that need a daemon for containers start it. */
const installScript = `
  [ -d "$TARGET" ] && exit
  draft=$(mktemp -d "$TARGET.XXXXXX")
  trap 'rm -rf --one-file-system "$draft"' EXIT
  chmod 755 "$draft"
  if [ -z "$BASE" ]; then
    debootstrap --variant=minbase --include="$PACKAGES" "$NAME" "$draft"
  else
    cp -a "$BASE/." "$draft"
    for file in hosts resolv.conf; do cp --remove-destination /etc/$file "$draft/etc"; done
    mount -t proc proc "$draft/proc"
    printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin "$draft/usr/sbin/policy-rc.d"
    if [ -n "$OTHER_RELEASE" ]; then
      awk -v release="$OTHER_RELEASE" '$1 == "deb" { $3 = release; print }' \\
        "$draft/etc/apt/sources.list" > "$draft/etc/apt/sources.list.d/other.list"
    fi
    chroot "$draft" apt-get update --error-on=any
    chroot "$draft" apt-get install -y -o Dpkg::Options::=--force-unsafe-io \\
      $(echo "$PACKAGES" | tr , ' ')
    chroot "$draft" apt-get clean
    rm "$draft/usr/sbin/policy-rc.d"
    umount "$draft/proc"
  fi
  for one in docker containerd podman; do rm -f "$draft"/etc/systemd/system/*.wants/$one*; done
  truncate -s 0 "$draft/etc/machine-id"
  mv -T "$draft" "$TARGET"`

/** Returns the root directory, which must not be changed. `prefix` runs the installation. */
export async function installDebian(
  { name, base, packages, otherRelease = '' }: Debian,
  prefix: readonly string[] = [],
): Promise<string> {
  if (Bun.which('debootstrap') === null) throw new Error('debootstrap is missing: install it')
  const baseDir = base === undefined ? '' : await installDebian(base, prefix)
  const target = `${cache}/${name}-${Bun.hash(baseDir + packages).toString(16)}`
  const variables = {
    TARGET: target,
    NAME: name,
    BASE: baseDir,
    PACKAGES: packages,
    OTHER_RELEASE: otherRelease,
  }
  mkdirSync(cache, { recursive: true })
  // Test files run at the same time, and the first one installs for all.
  const { exitCode, stdout, stderr } =
    await $`${prefix} flock -o ${target}.lock unshare --mount sh -ec ${installScript}`
      .env({ ...process.env, ...variables, DEBIAN_FRONTEND: 'noninteractive', TMPDIR: '/tmp' })
      .quiet()
      .nothrow()
  if (exitCode !== 0)
    throw new CannotRunError(`installing ${name} failed\n${stdout.subarray(-1000)}${stderr}`)
  return target
}
