/** Asks before a command discards a database that is outside a volume. */
import { CliError } from '../../base/cli-error.ts'
import type { QueryOf } from '../../wire/client.ts'
import type { WireDiscard } from '../../wire/services.ts'
import type { FndClient } from '../client.ts'
import type { Terminal } from '../terminal.ts'
import { confirmLoss } from './confirm.ts'

/** Longer than the server's search. */
const listMsMax = 15_000

export class DiscardPrompt {
  /** False if the command only passes on the server's warnings. */
  readonly asks: boolean
  readonly #terminal: Terminal
  readonly #shown = new Set<string>()

  constructor(terminal: Terminal, flags: { readonly yes?: boolean; readonly isDev?: boolean }) {
    this.#terminal = terminal
    // `fnd dev` has a throwaway server of its own, and redeploys whenever a file is saved.
    this.asks = !flags.yes && !flags.isDev
  }

  /** Shows the warnings that are new. Throws `CliError` unless the user accepts them. */
  async confirm(warnings: readonly string[]): Promise<void> {
    const fresh = this.withoutShown(warnings)
    if (fresh.length === 0) return
    this.#terminal.note(fresh.join('\n'))
    if (this.asks) await confirmLoss(this.#terminal, 'discarding a database', 'discard')
    for (const warning of fresh) this.#shown.add(warning)
  }

  /**
   * For a command of several requests, which should not be declined halfway. With `isRestart`, the
   * services keep their definitions and mounts.
   */
  async confirmAhead(
    client: FndClient,
    fnIds: readonly string[],
    { isRestart = false } = {},
  ): Promise<void> {
    if (!this.asks || fnIds.length === 0) return
    const discards = await listDiscards(client, {
      fn_ids: fnIds.join(),
      restart: String(isRestart),
    })
    await this.confirm(discards.map(({ warning }) => warning))
  }

  /** For a command with a question of its own, which must show these warnings with it. */
  async takeWarnings(client: FndClient, fnIds: readonly string[]): Promise<string[]> {
    if (!this.asks || fnIds.length === 0) return []
    const discards = await listDiscards(client, { fn_ids: fnIds.join(), restart: 'false' })
    const warnings = discards.map(({ warning }) => warning)
    for (const warning of warnings) this.#shown.add(warning)
    return warnings
  }

  withoutShown(lines: readonly string[]): string[] {
    return lines.filter(line => !this.#shown.has(line))
  }
}

/** Empty if the server is too old to know, or does not respond. */
export async function listDiscards(
  client: FndClient,
  query: QueryOf<'GET /fnd/v1/discards'>,
): Promise<readonly WireDiscard[]> {
  const signal = AbortSignal.timeout(listMsMax)
  try {
    const response = await client.open('GET /fnd/v1/discards', { query, signal })
    return response.ok ? (await response.json()).items : []
  } catch (error) {
    if (error instanceof CliError || signal.aborted) return []
    throw error
  }
}
