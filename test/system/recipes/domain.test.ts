/** Follows domain.md on a machine with systemd, which also runs Pebble as its CA. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { replaceLetsEncrypt } from '../service/lets-encrypt.ts'
import { Machine } from '../service/machine.ts'
import { Page } from './page.ts'
import { recipeMs, waitMs } from './reader.ts'

setDefaultTimeout(recipeMs)

test('a running service gets a domain and its certificates without a restart', async () => {
  const page = new Page('domain')
  await using machine = await Machine.boot()
  const deploy = 'fnd deploy web --app shop --name web'
  await machine.put(binary, 'fnd')
  await machine.write('web/Procfile', 'web: node server.js')
  await machine.write(
    'web/server.js',
    "Bun.serve({ routes: { '/': new Response('instance ' + crypto.randomUUID()) } })",
  )
  await machine.run(`./fnd service install; ${deploy} --max-instances 1`)
  await replaceLetsEncrypt(machine, ['fn.example.com', 'shop.example.com', 'www.shop.example.com'])
  const visit = (url: string): Promise<string> => {
    const probe = () => machine.attempt(`curl -fsSL ${url}`)
    return until(() => probe().then(({ code, text }) => code === 0 && text), url, waitMs)
  }

  await machine.run(page.take('Turn on HTTPS'))
  const instance = await visit('https://fn.example.com/t/shop/web/')
  await machine.run(page.take('Add the domain'))
  await visit('https://www.shop.example.com/')
  const checked = await machine.run(page.take('Check it'))
  expect(checked).toContain('www.shop.example.com')
  expect(checked).not.toContain('not issued')
  expect(checked).toEndWith(instance)

  const serial = () =>
    machine.run('openssl s_client shop.example.com:443 2> /dev/null | openssl x509 -noout -serial')
  const first = await serial()
  await machine.run(page.take('Check it'))
  await until(async () => (await serial()) !== first, 'a new certificate is served', waitMs)

  await machine.run(`echo >> web/server.js; ${deploy}`)
  const next = await visit('https://shop.example.com/')
  expect(next).toStartWith('instance ')
  expect(next).not.toBe(instance)

  await machine.run(page.take('Remove the domain'))
  const removed = await machine.attempt('curl -fsSk https://shop.example.com/')
  expect(removed.text).toContain('404')
  page.expectAllUsed()
})
