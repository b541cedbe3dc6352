/** The systems on which the release check runs fnd, besides that of the other tests. */
import { type Debian, debian13 } from '../service/debian.ts'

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

/** The minus leaves out the package that would register QEMU for the whole host. */
export const withArm64: Debian = {
  name: 'trixie-arm64',
  base: debian13,
  packages: 'qemu-user,qemu-user-binfmt-,libc6-arm64-cross,redis-tools',
}
