/** The console's list of functions, beside a finished page with the same table. */
import type { Page } from 'playwright-core'
import { startBrowser } from '../../test/system/clients/browser.ts'
import { helloSource } from '../fnd.ts'
import { countText, type Row, type Setting, type Timing, timed } from './setting.ts'

/** The time from an empty page until the tab shows the text. */
function visit(page: Page, url: string, text: string): Timing {
  const load = timed(async () => {
    await page.goto(url)
    await page.getByText(text).first().waitFor()
  })
  return () => page.goto('about:blank').then(load)
}

function tableOf(count: number): string {
  const cells = (at: number) => `<td><a href="#${at}">bench/copy-${at}</a>${'<td>0'.repeat(6)}`
  const rows = Array.from({ length: count }, (_, at) => `<tr>${cells(at)}`)
  return `<!doctype html><table>${rows.join('')}</table>`
}

export async function* consoleRows(setting: Setting): AsyncGenerator<Row> {
  const browser = setting.stack.use(await startBrowser())
  for (const count of [5, 500]) {
    const fnd = await setting.startFnd()
    await fnd.addCopies(await fnd.deploy('hello', helloSource), count - 1)
    const link = await fnd.api('/fnd/v1/sessions/links', { method: 'POST' })
    const { url } = (await link.json()) as { url: string }
    await using page = await browser.newPage()
    await visit(page, url, 'Services, functions')()
    const headers = { 'content-type': 'text/html' }
    using plain = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      fetch: () => new Response(tableOf(count), { headers }),
    })
    yield {
      name: `console with ${countText(count, 'functions')}`,
      beside: 'a static page',
      own: visit(page, url.replace(/#.*/, '#/functions'), 'copy-1'),
      plain: visit(page, plain.url.href, 'copy-1'),
    }
  }
}
