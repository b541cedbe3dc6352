/** A certificate for `localhost` with its key and its CA, for tests that have no OpenSSL. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const pathOf = (name: string) => join(import.meta.dir, '../exec/fixtures/tls', name)
const read = (path: string) => readFileSync(path, 'utf8')

export const localhostFiles = {
  ca: pathOf('authority.pem'),
  cert: pathOf('localhost.pem'),
  key: pathOf('localhost.key'),
}

export const localhostPem = {
  ca: read(localhostFiles.ca),
  all: [localhostFiles.key, localhostFiles.cert, localhostFiles.ca].map(read).join(''),
}
