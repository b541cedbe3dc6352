/** An app that has been deployed well, and the files of deploys that fail. */
import type { Client } from '../../api/access/server.ts'
import type { Files } from '../base-workspace.ts'
import { InProcessWorkspace } from '../in-process-workspace.ts'

export const release = (number: number) => `export default () => 'release ${number}'`
export const unpackable = { 'pay.ts': `import './missing.ts'\n${release(3)}` }
export const unstartable = { 'pay.ts': `throw new Error('broken')\n${release(3)}` }
export const projectOf = (name: string, more = '') =>
  `name: ${name}\nfunctions:\n  pay:\n    code: pay.ts\n${more}`

let count = 0

/** An app with the good releases 1 and 2. In `line`, APP stands for its name. */
export async function deployedTwice(fnd: Client, line = 'deploy') {
  const app = `shop${++count}`
  const user = new InProcessWorkspace(fnd, { 'app.yaml': projectOf(app) })
  const deploy = line.replace('APP', app)
  for (const number of [1, 2]) {
    user.write({ 'pay.ts': release(number) })
    await user.ok(`${deploy} --no-check`)
  }
  return {
    app,
    user,
    deploy,
    fail(files: Files, flags = '') {
      user.write(files)
      return user.fails(deploy + flags)
    },
    serves: async () => (await fetch(`${fnd.url}/t/${app}/pay`)).text(),
    // A broken service would go on restarting during the later tests.
    async [Symbol.asyncDispose]() {
      await user.ok(`apps rm ${app} --recursive --yes`)
      user[Symbol.dispose]()
    },
  }
}

/** A service with a volume has no trial start, so its deploy is stored before it fails. */
export function stack(app: string, number: number, isBroken = false, more = ''): Files {
  const web = '  web:\n    code: web\n    start: node server.js\n    volumes: [data]\n'
  const server = `require('http').createServer((_, res) => res.end('web ${number}')).listen(process.env.PORT)`
  return {
    'app.yaml': `${projectOf(app)}services:\n${web}${more}`,
    'pay.ts': release(number),
    'web/server.js': isBroken ? `process.exit(1) // ${number}` : server,
  }
}

export async function deployedStack(fnd: Client) {
  const shop = await deployedTwice(fnd)
  shop.user.write(stack(shop.app, 3))
  await shop.user.ok('deploy')
  return shop
}
