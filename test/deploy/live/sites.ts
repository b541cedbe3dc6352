/** Small web services for the tests of what is live after a command. */
import type { Files } from '../base-workspace.ts'

/** `respond` is the body of the request handler, which has `request` and `response`. */
export function site(dir: string, respond: string, prelude = ''): Files {
  const source = `${prelude}
    require('http').createServer((request, response) => { ${respond} }).listen(process.env.PORT)`
  return { [`${dir}/Procfile`]: 'web: bun a.js', [`${dir}/a.js`]: source }
}

/** `status` is an expression. */
export function page(dir: string, word: string, status = '200'): Files {
  return site(dir, `response.writeHead(${status}).end('${word}')`)
}

export async function visit(url: string): Promise<string> {
  const response = await fetch(url)
  return `${response.status} ${await response.text()}`
}
