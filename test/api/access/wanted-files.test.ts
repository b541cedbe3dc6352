/** A deploy also names the mounted files of its later steps, which a synced volume then gets. */

import { expect, test } from 'bun:test'
import { serverOfFile, treeOf, uploadTree } from './server.ts'

const fnd = await serverOfFile()

async function upload(token: string, page: string): Promise<string> {
  const mounts = [{ target: '/site', isReadOnly: false, volume: 'site' }]
  const manifest = JSON.stringify({ version: 1, kind: 'files', mounts })
  const tree = treeOf({ 'fnd.json': manifest, '0/site/page': page })
  await uploadTree(fnd, token, tree)
  return tree.hash
}

function service(name: string, files: string) {
  const settings = {
    commands: { web: '' },
    files,
    'named-volumes': 'site:/site',
    'volume-options': { '/site': { sync: true } },
    'stopped-at': 1,
  }
  const entries = Object.entries(settings).map(([key, value]) => [`fnd.io/${key}`, value])
  return { name, image: 'box:1', annotations: Object.fromEntries(entries) }
}

test("a token for one app cannot give its volume another app's files", async () => {
  const token = await fnd.token('ci', 'deploy', 'shop')
  const [own, foreign] = [await upload(token, 'ours'), await upload(fnd.root, 'theirs')]
  const send = (later: string) => {
    const functions = [service('web', own)]
    const rest = { is_whole: true, functions: [...functions, service('worker', later)] }
    return fnd.send(token, 'POST /fnd/v1/projects', { name: 'shop', functions, rest })
  }
  const refused = await send(foreign)
  expect([refused.status, refused.text]).toEqual([403, expect.stringContaining(foreign)])
  const accepted = await send(own)
  expect(accepted.status, accepted.text).toBe(200)
})
