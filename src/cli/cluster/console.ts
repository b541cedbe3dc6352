import { spawn } from 'node:child_process'
import { CliError } from '../../base/cli-error.ts'
import { describeListen, isLoopback, parseListen } from '../../base/parse/address.ts'
import { printable } from '../output/terminal-text.ts'
import type { CliCommand, Host, Session } from '../session.ts'

export function addConsole(program: CliCommand): void {
  program
    .command('console')
    .description('open the web console in a browser, signed in')
    .option('--no-open', 'only print the link')
    .example('fnd console', 'with the rights of your token')
    .example('sudo fnd console', 'on a server: print a link for the browser on your own machine')
    .run(openConsole)
}

async function openConsole(session: Session, options: { readonly open: boolean }): Promise<void> {
  const { client, terminal, host } = session
  const link = await client.request('POST /fnd/v1/sessions/links')
  // The opener would also run a file or another program that a server names.
  const url = /^https?:\/\//.test(link.url) ? URL.parse(link.url)?.href : undefined
  if (url === undefined) throw new CliError('failed', `${client.url} returned no link`)
  await session.print(link, () => url)
  if (session.isJson) return
  if (link.warning !== undefined) terminal.note(`warning: ${printable(link.warning)}`)
  const bound = parseListen(link.listen ?? '')
  if (bound !== undefined && !isLoopback(bound.host)) {
    terminal.note(`the console and the admin API listen on ${printable(describeListen(bound))}`)
  }
  // The browser would send the link's code, and then the token of its session.
  const isSafe = client.maySendTokenTo(url)
  if (!isSafe) terminal.note('warning: the link is plain HTTP, so others can read its session')
  const opener = options.open && isSafe ? openerOf(process.platform, host.env) : undefined
  if (opener !== undefined && (await launch([...opener, url]))) return
  const life = link.expires_at === null ? '' : '; it works once, within 5 minutes'
  terminal.note(`open this link in a browser${life}`)
  const { hostname, port } = new URL(url)
  if (hostname === '127.0.0.1' && port !== '') {
    terminal.note(`from another machine, first run: ssh -L ${port}:127.0.0.1:${port} <server>`)
  }
}

/** The command that opens a URL; undefined on a machine without a desktop. */
export function openerOf(platform: string, env: Host['env']): readonly string[] | undefined {
  if (env.BROWSER) return [env.BROWSER]
  if (platform === 'darwin') return ['open']
  if (platform === 'win32') return ['rundll32', 'url.dll,FileProtocolHandler']
  return env.DISPLAY || env.WAYLAND_DISPLAY ? ['xdg-open'] : undefined
}

/** An opener that is the browser itself keeps running, so only an early failure counts. */
function launch([program = '', ...args]: readonly string[]): Promise<boolean> {
  return new Promise(resolve => {
    const child = spawn(program, args, { stdio: 'ignore', detached: true })
    child.on('error', () => resolve(false)).on('exit', code => resolve(code === 0))
    setTimeout(() => resolve(true), 1000)
  })
}
