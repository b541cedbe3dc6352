/** Replaces `${NAME}` in the values of project files, with the operators of shells and Compose. */
import { CliError } from '../../base/cli-error.ts'
import { withoutReferences } from '../../model/network/private-ports.ts'

export type Variables = Readonly<Record<string, string | undefined>>

/** The text after an operator, in which braces may nest twice. */
const operand = String.raw`(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})*`
/** An operator without a colon needs a name in capitals: `${app-name}` is not a default. */
const inBraces = String.raw`\w+(?::[-?+]${operand})?|[A-Z_][A-Z\d_]*[-?+]${operand}`
/** `${…}` anywhere in a value, or `$NAME` as the whole value. `$$` escapes either. */
const variable = new RegExp(String.raw`(?<!\$)\$+\{(?:${inBraces})\}|^\$+[A-Z_][A-Z\d_]*$`, 'g')

export function expandVariables(file: string, text: string, variables: Variables): string {
  return text.replace(variable, found => {
    if (found.startsWith('$$')) return found.slice(1)
    const [, name = '', colon, operator, rest = ''] =
      /^\$\{?(\w+)(:?)([-?+]?)(.*?)\}?$/s.exec(found) ?? []
    const value = variables[name]
    const isSet = typeof value === 'string' && !(colon && value === '')
    if (operator === '+') return isSet ? expandVariables(file, rest, variables) : ''
    if (isSet) return value
    if (operator === '-') return expandVariables(file, rest, variables)
    throw new CliError('usage', `${file}: ${found} is ${value === '' ? 'empty' : 'not set'}`, {
      hint: `set it in the environment or with --env-file; for the literal text, write $${found}`,
    })
  })
}

/** Returns the text that `expandVariables` turns into the given one. */
export function escapeVariables(text: string): string {
  return text.replace(variable, found => `$${found}`)
}

export function hasVariable(text: string): boolean {
  return text.search(variable) !== -1
}

/** Whether the text has another tool's placeholder, such as `${env:NAME}` or `${{ secrets.A }}`. */
export function hasForeignVariable(text: string): boolean {
  return withoutReferences(text).replace(variable, '').includes('${')
}

/** Finds a variable that is set, but is not replaced because it lacks its braces. */
export function bareVariable(text: string, variables: Variables): string | undefined {
  const names = text.replace(variable, ' ').match(/(?<=(?<!\$)\$)[A-Za-z]\w*/g)
  return names?.find(name => typeof variables[name] === 'string')
}
