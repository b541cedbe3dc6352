/** Keeps descriptors of the files of services in systemd's store, where they outlast a crash. */

import { closeSync } from 'node:fs'
import type { DescriptorStore } from '../exec/service/crash-files.ts'
import { F_SETFD, FD_CLOEXEC } from '../linux/constants.ts'
import { syscall } from '../linux/syscall.ts'
import type { Notify } from './notify.ts'

const prefix = 'fnd-files-'

export class FileStore implements DescriptorStore {
  readonly inherited = new Map<string, number>()
  readonly #notify: Notify

  constructor(notify: Notify, inherited: ReadonlyMap<string, number>) {
    this.#notify = notify
    for (const [name, fd] of inherited) {
      if (!name.startsWith(prefix)) continue
      syscall('fcntl', fd, F_SETFD, FD_CLOEXEC)
      this.inherited.set(name.slice(prefix.length), fd)
    }
  }

  add(name: string, fd: number): void {
    this.#notify(`FDSTORE=1\nFDPOLL=0\nFDNAME=${prefix}${name}`, fd)
  }

  remove(name: string): void {
    this.#notify(`FDSTOREREMOVE=1\nFDNAME=${prefix}${name}`)
    const fd = this.inherited.get(name)
    this.inherited.delete(name)
    if (fd !== undefined) closeSync(fd)
  }
}
