/** Asks before a command destroys data. */
import { CliError } from '../../base/cli-error.ts'
import type { Terminal } from '../terminal.ts'

export const yesOption = ['--yes', 'skip the confirmation prompt'] as const

export function isInteractive({ isInTty, isOutTty, isErrTty }: Terminal): boolean {
  return isInTty && isOutTty && isErrTty
}

/** Shows `loss`, and throws `CliError` unless the user has passed `--yes` or types `word`. */
export async function requireConsent(
  { terminal, flags }: { readonly terminal: Terminal; readonly flags: { readonly yes?: boolean } },
  { loss, action, word }: { readonly loss: string; readonly action: string; readonly word: string },
): Promise<void> {
  if (flags.yes) return
  terminal.note(loss)
  await confirmLoss(terminal, action, word)
}

/** Throws `CliError` unless the user types `word`. */
export async function confirmLoss(
  terminal: Terminal,
  command: string,
  word: string,
): Promise<void> {
  if (!terminal.isInTty) {
    throw new CliError(
      'usage',
      `${command} needs confirmation, but standard input is not a terminal`,
      { hint: 'if you accept the possible loss, pass --yes' },
    )
  }
  await requireWord(word)
}

/** Throws `CliError` unless the user types `word`. */
export async function requireWord(word: string): Promise<void> {
  const { createInterface } = await import('node:readline/promises')
  const lines = createInterface({ input: process.stdin, output: process.stderr })
  try {
    const typed = await lines.question(`\nType "${word}" to continue: `)
    if (typed.trim() !== word) throw new CliError('usage', 'nothing was changed')
  } finally {
    lines.close()
  }
}
