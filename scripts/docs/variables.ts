import { ignoredByReason } from '../../src/config/legacy.ts'
import { type Variable, variableSections } from '../../src/config/variables.ts'
import { type Cells, code, codes, type Regions, sentences, table, tables } from './markdown.ts'

export function renderVariables(): Regions {
  const ignored = Object.entries(ignoredByReason).map(([why, names]) => ({
    variables: codes(names.split(' ')),
    why,
  }))
  return { ...tables<Variable>(variableSections, cellsOf), ignored: table(ignored) }
}

function cellsOf(name: string, variable: Variable): Cells {
  const { aliases = [], flag, default: value, defaultText, help, exceeded } = variable
  return {
    variable: codes([name, ...aliases]),
    flag: flag && code(flag),
    default: [value && code(value), defaultText].filter(Boolean).join(', ') || 'none',
    meaning: sentences(help),
    'when exceeded': exceeded,
  }
}
