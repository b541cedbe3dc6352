/** Compose's interpolation. Unlike that of project files, it replaces `$NAME` anywhere. Pure. */

export type Lookup = (name: string) => string | undefined

export interface Interpolated {
  readonly text: string
  /** The variables whose values are in the text. */
  readonly used: readonly string[]
  /** The variables that have neither a value nor a default. */
  readonly unset: readonly string[]
  readonly errors: readonly string[]
}

const lengthMax = 256 * 1024
const depthMax = 32
const invalid = `has a $\{ that is not a variable; write $$ for a dollar sign`

export function interpolate(template: string, lookup: Lookup): Interpolated {
  const [used, unset, errors]: [string[], string[], string[]] = [[], [], []]
  const fail = (reason: string): string => {
    errors.push(reason)
    return ''
  }
  const replace = (expression: string, depth: number): string => {
    const [, name, colon, operator, rest = ''] =
      /^([a-z_]\w*)(?:(:?)([-+?])(.*))?$/is.exec(expression) ?? []
    if (name === undefined || depth > depthMax) return fail(invalid)
    const value = lookup(name)
    const isSet = value !== undefined && !(colon && value === '')
    if (operator === '+') return isSet ? expand(rest, depth + 1) : ''
    if (isSet) {
      used.push(name)
      return value
    }
    if (operator === '-') return expand(rest, depth + 1)
    if (operator === '?')
      return fail(`needs ${name}${rest && ` (${rest})`}; set it in .env or the environment`)
    unset.push(name)
    return ''
  }
  const expand = (text: string, depth: number): string => {
    const start = /\$(?:\$|\{|[a-z_]\w*)/gi
    let result = ''
    let at = 0
    for (let found = start.exec(text); found !== null; found = start.exec(text)) {
      result += text.slice(at, found.index)
      if (found[0] === '${') {
        const end = closingBrace(text, start.lastIndex)
        if (end === -1) return fail(invalid)
        result += replace(text.slice(start.lastIndex, end), depth)
        start.lastIndex = end + 1
      } else result += found[0] === '$$' ? '$' : replace(found[0].slice(1), depth)
      if (result.length > lengthMax) return fail(`is longer than ${lengthMax} characters`)
      at = start.lastIndex
    }
    return result + text.slice(at)
  }
  return { text: expand(template, 0), used, unset, errors }
}

/** A default may contain braces. If they are unbalanced, the last one closes the variable. */
function closingBrace(text: string, from: number): number {
  let last = -1
  for (let at = from, open = 1; at < text.length && open > 0; at++) {
    if (text[at] === '{') open += 1
    if (text[at] !== '}') continue
    open -= 1
    last = at
  }
  return last
}
