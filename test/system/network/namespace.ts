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

  /** Gives both namespaces a working loopback, and an `eth0` on one link. */
  connectTo(other: Namespace): void {
    this.configure(
      `link add eth0 type veth peer name eth0 netns /proc/${process.pid}/fd/${other.fd}`,
    )
    for (const one of [this, other])
      one.configure('link set lo up', `address add ${one.address}/24 dev eth0`, 'link set eth0 up')
  }

  /** Returns the output and the errors of a line of bash. */
  async run(line: string): Promise<string> {
    const child = this.enter(() => Bun.spawn(['bash', '-c', line], { stderr: 'pipe' }))
    return (await child.stdout.text()) + (await child.stderr.text())
  }

  /**
   * Returns what a server sends, `refused`, or nothing after the timeout. bash connects, because
   * Bun may create a client's socket after it has left the namespace.
   */
  async read(host: string, port: number, timeoutS = 30): Promise<string> {
    const output = await this.run(`timeout ${timeoutS} bash -c 'cat < /dev/tcp/${host}/${port}'`)
    return output.includes('Connection refused') ? 'refused' : output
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
