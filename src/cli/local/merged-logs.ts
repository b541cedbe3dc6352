/** Prints the output of all functions of a node, each line after its function's name. */
import { CliError } from '../../base/cli-error.ts'
import type { LogLine } from '../commands/logs.ts'
import { listApps, listFns } from '../objects.ts'
import type { Session } from '../session.ts'
import { plainText } from '../terminal-text.ts'
import { outputOf } from './private-node.ts'

export class MergedLogs implements Disposable {
  readonly #session: Session
  /** By the function's id. */
  readonly #followers = new Map<string, AbortController>()
  #width = 0

  constructor(session: Session) {
    this.#session = session
  }

  /** Follows the functions that exist now. */
  async update(): Promise<void> {
    const { client } = this.#session
    const apps = await listApps(client)
    const names = new Map<string, string>()
    for (const app of apps) {
      for (const { id, name } of await listFns(client, app.id)) {
        names.set(id, apps.length === 1 ? name : `${app.name}/${name}`)
      }
    }
    this.#width = Math.max(0, ...names.values().map(name => name.length))
    for (const [id, follower] of this.#followers) {
      if (names.has(id)) continue
      follower.abort()
      this.#followers.delete(id)
    }
    for (const [id, name] of names) if (!this.#followers.has(id)) void this.#follow(id, name)
  }

  async #follow(id: string, name: string): Promise<void> {
    const follower = new AbortController()
    this.#followers.set(id, follower)
    try {
      const lines = outputOf(this.#session, id, 'lines=1000&follow=1', follower.signal)
      for await (const line of lines) await this.#show(name, line)
    } catch (error) {
      // Any other error means that the function, the node or the terminal is gone.
      if (!(error instanceof CliError) || error.reason !== 'failed') return
      this.#session.terminal.note(`warning: the output of ${name} is not shown: ${error.message}`)
    }
  }

  #show(name: string, line: LogLine): Promise<void> {
    const { terminal, host, isJson } = this.#session
    if (isJson) return terminal.line(JSON.stringify({ fn: name, ...line }))
    const text = plainText(line.text.replace(/\n$/, ''), terminal.isOutTty && !host.env.NO_COLOR)
    return terminal.write(`${name.padEnd(this.#width)} | ${text}\n`)
  }

  [Symbol.dispose](): void {
    for (const follower of this.#followers.values()) follower.abort()
  }
}
