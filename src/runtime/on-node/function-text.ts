/**
 * Prints a function's source much as Bun's `toString` does: without comments, and with uniform
 * spaces, parentheses and semicolons. The patterns that recognise a handler's form are written for
 * that text, while Node returns whatever the author has typed. Pure.
 */
import { type Options, parse, tokTypes } from 'acorn'

interface Word {
  readonly text: string
  /** Whether a space must separate it from another such word. */
  readonly isName: boolean
}

const lenient: Options = {
  ecmaVersion: 'latest',
  allowImportExportEverywhere: true,
  allowSuperOutsideMethod: true,
  checkPrivateFields: false,
}

/** Text that cannot be parsed, such as that of a native function, stays as it is. */
export function normalised(source: string): string {
  const words = wordsOf(source, '(', ')') ?? wordsOf(source, '({', '})')
  if (words === undefined) return source
  return words
    .map((word, at) => printed(word, words[at - 1], words[at + 1]))
    .join('')
    .replace(/ +\}/g, ' }')
}

/** A method is valid only inside an object, so the source is parsed between `open` and `close`. */
function wordsOf(source: string, open: string, close: string): Word[] | undefined {
  const code = `${open}${source}\n${close}`
  const words: Word[] = []
  try {
    parse(code, {
      ...lenient,
      onToken({ start, end, type }) {
        if (start < open.length || start >= open.length + source.length) return
        const isName = type === tokTypes.name || type === tokTypes.num || type.keyword !== undefined
        words.push({ text: code.slice(start, end), isName })
      },
      onInsertedSemicolon(end) {
        if (end <= open.length + source.length) words.push({ text: ';', isName: false })
      },
    })
    return words
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    throw error
  }
}

const beforeBlock = [')', '=>', 'else', 'try', 'finally', 'do']

function printed({ text, isName }: Word, before: Word | undefined, next: Word | undefined): string {
  const space = isName && before?.isName ? ' ' : ''
  if (isName) return next?.text === '=>' ? `${space}(${text})` : space + text
  switch (text) {
    case ',':
      return next?.text === ')' || next?.text === '}' ? '' : ', '
    case ':':
      return ': '
    case '=':
    case '=>':
      return ` ${text} `
    case ';':
      return ';\n'
    case '{':
      return beforeBlock.includes(before?.text ?? '') ? '{\n' : '{ '
    case '}':
      return next?.isName ? ' }\n' : ' }'
    default:
      return text
  }
}
