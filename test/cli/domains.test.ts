import { expect, test } from 'bun:test'
import { openWorkspace } from '../deploy/in-process-workspace.ts'

const { fnd, work: user } = await openWorkspace({ 'f.ts': 'export default () => 1' })

const deploy = (flags: string) => user.ok(`deploy f.ts --no-check ${flags}`)
await deploy('--app shop --name web --host shop.example --redirect-www')
await deploy('--app shop --name api --host shop.example/api/* --host *.shop.example')
await deploy('--app shop --name job')
await deploy('--app plain --host plain.localhost')

async function domainLines(line: string): Promise<string[]> {
  return (await user.ok(line)).match(/(?<=^domain +)\S.*/gm) ?? []
}

/** The first and the last column. */
async function ends(line: string): Promise<string[]> {
  const rows = (await user.ok(line)).trim().split('\n')
  return rows.map(row => row.replace(/ .* /, ' '))
}

test('show has every domain', async () => {
  expect(await domainLines('apps show shop')).toEqual([
    'shop.example/api/* (api)',
    '*.shop.example (api)',
    'shop.example (web)',
    'www.shop.example (redirects to shop.example)',
  ])
  const ofWeb = ['shop.example', 'www.shop.example (redirects to shop.example)']
  expect(await domainLines('fns show shop/web')).toEqual(ofWeb)
  expect(await domainLines('triggers show shop/web/web')).toEqual(ofWeb)
  expect(await user.json('apps show plain')).toMatchObject({
    domains: [{ host: 'plain.localhost', fn_id: (await user.json('fns show plain/f')).id }],
  })
})

test('the lists get a last column, if a domain works for other machines', async () => {
  expect(await ends('fns list shop')).toEqual([
    'NAME DOMAINS',
    'shop/api shop.example/api/*,*.shop.example',
    'shop/job -',
    'shop/web shop.example',
  ])
  expect(await ends('triggers list shop/web')).toEqual([
    'TRIGGER DOMAINS',
    'shop/web/web shop.example',
  ])
  expect(await ends('apps list')).toContain('shop shop.example/api/*,*.shop.example,shop.example')
  expect(await user.ok('triggers list plain')).toMatch(/^TRIGGER +PATH +URL\n/)
})

test('a new trigger names its domain, and still prints only its URL for scripts', async () => {
  await deploy('--app blog')
  expect(await user.run('triggers create blog/f com --host blog.example')).toEqual({
    code: 0,
    stdout: `${fnd.url}/t/blog/com\n`,
    stderr: `also at http://blog.example:${new URL(fnd.url).port}/\n`,
  })
})
