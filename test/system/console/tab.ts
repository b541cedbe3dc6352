/** A browser tab with the console, and what the tests do in it. */
import { expect } from 'bun:test'
import axe from 'axe-core'
import type { Browser, Locator, Page } from 'playwright-core'

export class Tab {
  readonly page: Page
  /** Exceptions, violations of the policy, alerts, and requests that leave `base`. */
  readonly problems: string[] = []

  /** The error statuses and network errors that the test provokes. */
  expected = /status of (401|404|503)/

  constructor(page: Page, base: string) {
    this.page = page
    page.setDefaultTimeout(60_000)
    page.on('pageerror', error => this.problems.push(String(error)))
    page.on('dialog', dialog => this.problems.push(`alert: ${dialog.message()}`))
    page.on('console', message => {
      // Chromium logs every response with an error status, which some tests provoke.
      const isStatus =
        /^Failed to load resource/.test(message.text()) && this.expected.test(message.text())
      if (message.type() === 'error' && !isStatus) this.problems.push(message.text())
    })
    page.on('request', request => {
      if (!request.url().startsWith(base)) this.problems.push(`request to ${request.url()}`)
    })
  }

  /** Opens a link in a profile of its own. */
  static async open(browser: Browser, link: string): Promise<Tab> {
    const context = await browser.newContext({ reducedMotion: 'reduce' })
    const tab = new Tab(await context.newPage(), link.replace(/fnd\/console.*/, ''))
    await tab.page.goto(link)
    return tab
  }

  async signIn(token: string): Promise<void> {
    await this.page.getByLabel('Token', { exact: true }).fill(token)
    await this.button('Sign in').click()
  }

  /** Resolves when the view has its data. */
  async go(hash: string): Promise<void> {
    await this.page.locator('.shell').waitFor()
    // Animation frames may stall, and `evaluate` has no timeout.
    await this.page.evaluate(`new Promise(done => {
      const before = location.href
      location.hash = ${JSON.stringify(hash)}
      if (location.href === before) done()
      else addEventListener('hashchange', () => setTimeout(done), { once: true })
    })`)
    await this.page.locator('[aria-busy=true]').first().waitFor({ state: 'detached' })
  }

  /** Leaves the tab and returns, which loads its data now instead of at the next interval. */
  async revisit(): Promise<void> {
    await this.page.evaluate(`for (const value of [true, false]) {
      Object.defineProperty(document, 'hidden', { value, configurable: true })
      document.dispatchEvent(new Event('visibilitychange'))
    }`)
  }

  hasFocus(element: Locator): Promise<void> {
    return element.and(this.page.locator(':focus')).waitFor()
  }

  button(name: string): Locator {
    return this.page.getByRole('button', { name, exact: true })
  }

  card(name: string): Locator {
    return this.page.getByRole('region', { name, exact: true })
  }

  row(text: string): Locator {
    return this.page.locator('tbody tr', { hasText: text })
  }

  sees(text: string | RegExp, within: Locator = this.page.locator('body')): Promise<void> {
    return within.getByText(text).first().waitFor()
  }

  get dialog(): Locator {
    return this.page.getByRole('dialog')
  }

  /** Opens an action, fills it in and confirms it, but does not wait for its outcome. */
  async begin(button: string, fields: Record<string, string> = {}): Promise<void> {
    await this.button(button).click()
    await this.#fill(fields)
    await this.submit()
  }

  submit(): Promise<void> {
    return this.dialog.locator('button[type=submit]').click()
  }

  async #fill(fields: Record<string, string>): Promise<void> {
    for (const [label, value] of Object.entries(fields)) {
      const field = this.dialog.getByLabel(label, { exact: true })
      const isSelect = await field.evaluate(element => element.tagName === 'SELECT')
      await (isSelect ? field.selectOption(value) : field.fill(value))
    }
  }

  /** Opens an action, fills it in, checks what it says, confirms it, and waits for `result`. */
  async act(
    button: string,
    command: string,
    result: string,
    fields: Record<string, string> = {},
    says: readonly string[] = [],
  ) {
    const { dialog } = this
    await this.button(button).click()
    await this.#fill(fields)
    for (const text of says) await this.sees(text, dialog)
    await this.sees(command, dialog.locator('.command'))
    expect(await dialog.locator('.command code').textContent()).toBe(command)
    await this.submit()
    await dialog.locator('button[type=submit]').waitFor({ state: 'detached' })
    await this.sees(result)
    // A success keeps its dialog open if the server has added a warning or a note.
    if ((await dialog.locator('.notice.info').count()) > 0) await this.button('Done').click()
  }

  /** Returns the serious violations of accessibility. */
  async violations(colorScheme: 'light' | 'dark'): Promise<string[]> {
    await this.page.emulateMedia({ colorScheme })
    await this.page.locator(`html[data-theme=${colorScheme}]`).waitFor()
    if (!(await this.page.evaluate('"axe" in window'))) await this.page.evaluate(axe.source)
    const only = colorScheme === 'dark' ? 'runOnly: ["color-contrast", "link-in-text-block"],' : ''
    const options = `{ ${only} resultTypes: ['violations'], preload: false }`
    const found = await this.page.evaluate(`axe.run(${options}).then(all => all.violations)`)
    return (found as axe.Result[])
      .filter(({ impact }) => impact === 'serious' || impact === 'critical')
      .map(({ id, nodes }) => `${colorScheme} ${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.page.context().close()
    expect(this.problems).toEqual([])
  }
}
