/** A network namespace of this process, with no route to the machine's network. */
import { execFileSync } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { CLONE_NEWNET } from '../../../src/linux/constants.ts'
import { mustSyscall } from '../../../src/linux/syscall.ts'

export class Namespace {
  readonly hostsFile = undefined
  readonly address: string
  readonly fd: number
  readonly #resources: DisposableStack

  constructor(number: number, resources: DisposableStack) {
    this.#resources = resources
    this.address = `192.0.2.${number}`
    using _ = rememberNetwork()
    mustSyscall('unshare', CLONE_NEWNET)
    this.fd = resources.adopt(openSync('/proc/thread-self/ns/net', 'r'), closeSync)
  }

  enter<T>(run: () => T): T {
    using _ = rememberNetwork()
    mustSyscall('setns', this.fd, CLONE_NEWNET)
    return run()
  }

  configure(...commands: string[]): void {
    this.enter(() => execFileSync('ip', ['-batch', '-'], { input: `${commands.join('\n')}\n` }))
  }

  /** The rules go by the user who has created a socket. */
  async openSocket(uid = 0, received: string[] = []) {
    const socket = await this.enter(() => {
      process.seteuid?.(uid)
      try {
        const data = (_: unknown, bytes: Buffer) => void received.push(String(bytes))
        return Bun.udpSocket({ hostname: this.address, socket: { data } })
      } finally {
        process.seteuid?.(0)
      }
    })
    return this.#resources.adopt(socket, one => one.close())
  }
}

/** Disposing of the result returns the thread to its present namespace. */
function rememberNetwork(): Disposable {
  const stack = new DisposableStack()
  const fd = stack.adopt(openSync('/proc/thread-self/ns/net', 'r'), closeSync)
  stack.defer(() => void mustSyscall('setns', fd, CLONE_NEWNET))
  return stack
}
