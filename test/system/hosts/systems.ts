/** The systems on which the release check runs fnd, besides that of the other tests. */
import { type Debian, debian12, debian13 } from '../service/debian.ts'

export const withDocker: Debian = { name: 'trixie-docker', base: debian13, packages: 'docker.io' }

const withPodman: Debian = {
  name: 'trixie-podman',
  base: debian13,
  packages: 'podman,catatonit',
}

export const withPodmanAndRunc: Debian = { name: 'trixie-runc', base: withPodman, packages: 'runc' }

export const withKernel: Debian = {
  name: 'trixie-kernel',
  base: withDocker,
  packages: 'linux-image-cloud-amd64,openssh-server',
}

/** Debian 11 has the oldest kernel in Debian's archive, but its own glibc is too old for fnd. */
export const withOldKernel: Debian = {
  name: 'bookworm-old-kernel',
  base: debian12,
  otherRelease: 'bullseye',
  packages: 'linux-image-cloud-amd64/bullseye,openssh-server',
}

/** The minus leaves out the package that would register QEMU for the whole host. */
export const withArm64: Debian = {
  name: 'trixie-arm64',
  base: debian13,
  packages: 'qemu-user,qemu-user-binfmt-,libc6-arm64-cross,redis-tools',
}
