/** Runs scripts on a machine of the tests, however that is reached. */

export interface Result {
  readonly code: number
  /** Standard output and standard error, trimmed. */
  readonly text: string
}

export abstract class RootShell {
  /** Those that are running. */
  protected readonly commands = new Set<Bun.Subprocess>()

  /** The command that runs `command` on the machine. */
  protected abstract enter(command: readonly string[]): string[]

  /** Runs a bash script as root in /root, with an empty environment. It stops at a failure. */
  async attempt(script: string, stdin: Blob = new Blob()): Promise<Result> {
    const env = ['HOME=/root', 'PATH=/usr/local/bin:/usr/sbin:/usr/bin']
    const bash = ['bash', '-e', '-o', 'pipefail', '-c', `exec 2>&1; cd; ${script}`]
    const child = Bun.spawn(this.enter(['env', '-i', ...env, ...bash]), {
      stdio: [stdin, 'pipe', 'ignore'],
    })
    this.commands.add(child)
    const [code, text] = await Promise.all([child.exited, child.stdout.text()])
    this.commands.delete(child)
    return { code, text: text.trim() }
  }

  /** Like `attempt`, but returns the output and throws on a failure. */
  async run(script: string, stdin?: Blob): Promise<string> {
    const { code, text } = await this.attempt(script, stdin)
    if (code === 0) return text
    const journal = await this.attempt('journalctl -u fnd -n 20 -o cat')
    throw new Error(`${script}\nexited with ${code}:\n${text}\n\nJournal:\n${journal.text}`)
  }

  async write(path: string, text: string): Promise<void> {
    await this.run(`mkdir -p "$(dirname '${path}')"; cat > '${path}'`, new Blob([text]))
  }
}
