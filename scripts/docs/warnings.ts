import { type WarningRow, warningSections } from '../../src/model/warnings/warning-table.ts'
import { code, type Regions, tables } from './markdown.ts'

export function renderWarnings(): Regions {
  return tables<WarningRow>(warningSections, (name, row) => ({ code: code(name), ...row }))
}
