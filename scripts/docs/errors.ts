import { type ErrorRow, errorSections } from '../../src/base/error-table.ts'
import { code, type Regions, tables } from './markdown.ts'

export function renderErrors(): Regions {
  return tables<ErrorRow>(errorSections, (name, { status, message, help, retryAfterS }) => ({
    status: String(status),
    code: code(name),
    'cause and remedy': help,
    message: help === undefined ? message : undefined,
    '`Retry-After`': retryAfterS === undefined ? undefined : 'yes',
  }))
}
