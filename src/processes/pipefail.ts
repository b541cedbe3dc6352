/**
 * Makes a shell line fail if any command of a pipeline fails, so that `pg_dump | gzip` is no
 * success without a dump. The `/bin/sh` of Debian 12 and Ubuntu 24.04 has no `pipefail`. Pure.
 */
import { shellQuote } from '../base/text.ts'

const quoted = String.raw`\\.|'[^']*'|"(?:\\.|[^"\\])*"`
/** Quotes, `$(…)` without nesting, redirections and operators are one token each. */
const tokenPattern = new RegExp(
  String.raw`${quoted}|\$\((?:${quoted}|[^()'"\\])*\)|\$\{[^{}'"]*\}|>\||[<>]&|<<|&&|\|\||.`,
  'gs',
)
const separators = new Set([';', '&', '&&', '||', '\n'])
/** Groups, comments, here-documents and unbalanced quotes need the shell's own parser. */
const unsupportedTokens = new Set(['(', ')', '`', '#', '<<', '"', "'"])
const compoundCommand = /^\s*(?:if|for|while|until|case|!|\{)(?:\s|$)/
const warning =
  'fnd: a failure inside a pipeline will go unnoticed, because /bin/sh has no pipefail and there is no bash'

/** A line without a pipeline is returned as it is. */
export function withPipefail(line: string): string {
  const tokens: readonly string[] = line.match(tokenPattern) ?? []
  if (!tokens.some(token => token === '|' || hasInnerPipe(token))) return line
  const given = shellQuote(line)
  const rewritten = rewrite(tokens)
  const fallback =
    rewritten === undefined
      ? `command -v bash >/dev/null && exec bash --posix -O xpg_echo -o pipefail -c ${given}
echo '${warning}' >&2; eval ${given}`
      : `eval ${shellQuote(rewritten)}`
  return `if (set -o pipefail) 2>/dev/null; then set -o pipefail; eval ${given}; else ${fallback}; fi`
}

function hasInnerPipe(token: string): boolean {
  return /^(?:\$\(|".*(?:\$\(|`))/s.test(token) && /(?<!\|)\|(?!\|)/.test(token)
}

/** Undefined unless the line is a list of pipelines of simple commands. */
function rewrite(tokens: readonly string[]): string | undefined {
  if (tokens.some(token => unsupportedTokens.has(token) || hasUnclearEnd(token))) return undefined
  let result = ''
  let stages: string[] = []
  let stage = ''
  for (const token of [...tokens, '\n']) {
    const isLineBreakAfterPipe = token === '\n' && stages.length > 0 && stage.trim() === ''
    if (isLineBreakAfterPipe) continue
    if (token !== '|' && !separators.has(token)) {
      stage += token
      continue
    }
    if (compoundCommand.test(stage)) return undefined
    stages.push(stage)
    stage = ''
    if (token === '|') continue
    result += pipelineOf(stages) + token
    stages = []
  }
  return stages.length === 0 ? result : undefined
}

/** Whether the token has a pipeline of its own, or a quote within a substitution within quotes. */
function hasUnclearEnd(token: string): boolean {
  return hasInnerPipe(token) || /^".*(?:\$\([^)]*|\$\{[^}]*|`.*)"$/s.test(token)
}

/** Each command that fails writes its exit code to descriptor 9, and the last of those counts. */
function pipelineOf(stages: readonly string[]): string {
  if (stages.length === 1) return stages.join('')
  const checked = stages.map(stage => `{ ( ${stage} ) 8>&- 9>&- || printf ' %s' $? >&9; }`)
  const codes = `$( { ${checked.join(' | ')} >&8; } 9>&1 )`
  return ` ( exec 8>&1; fnd_codes="0"${codes}; exit "\${fnd_codes##* }" ) `
}
