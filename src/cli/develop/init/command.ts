import { lstatSync, mkdirSync, statSync, writeFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { spellingsIn } from '../../../bundler/any-case.ts'
import type { CliCommand, Session } from '../../session.ts'
import { appNameFor } from './app-name.ts'

export function addInit(program: CliCommand): void {
  program
    .command('init')
    .description('write a small working project')
    .argument(
      '[template]',
      'function, service, or job for a queued job with a schedule',
      'function',
    )
    .argument('[dir]', 'its directory, which names the app', '.')
    .example('fnd init', 'a function in this directory')
    .example('fnd init service site', 'a web service in ./site')
    .example('fnd init job reports', 'a queued job with a schedule')
    .run(init)
}

async function init(session: Session, name: string, dir: string): Promise<void> {
  const { templates, gitignore } = await import('./templates.ts')
  const make = templates.get(name)
  if (make === undefined) {
    throw new CliError('usage', `there is no template ${name}`, {
      hint: `there are: ${[...templates.keys()].join(', ')}; for a directory: fnd init function ${name}`,
    })
  }
  if (statSync(dir, { throwIfNoEntry: false })?.isDirectory() === false) {
    throw new CliError('usage', `${dir} is not a directory`)
  }
  const { name: app, warning } = appNameFor(basename(resolve(dir)))
  const template = make(app)
  const exists = (file: string) => lstatSync(join(dir, file), { throwIfNoEntry: false })
  const taken = [...Object.keys(template.files), 'app.yml', 'func.yaml'].flatMap(name =>
    exists(name) ? name : spellingsIn(dir, [name]),
  )
  if (taken.length > 0) {
    throw new CliError('usage', `${resolve(dir)} already has ${taken.join(', ')}`, {
      hint: `nothing was written; name a new directory: fnd init ${name} <dir>`,
    })
  }
  const files = { ...template.files, ...(!exists('.gitignore') && { '.gitignore': gitignore }) }
  mkdirSync(dir, { recursive: true })
  for (const [file, text] of Object.entries(files)) {
    writeFileSync(join(dir, file), text, { flag: 'wx' })
  }
  if (warning !== undefined) session.terminal.note(warning)
  const next = [
    ...(resolve(dir) === resolve('.') ? [] : [`cd ${/^[\w./-]+$/.test(dir) ? dir : `"${dir}"`}`]),
    session.host.machine === undefined
      ? 'fnd login <url>  # once, to choose a server'
      : 'fnd dev          # run it here until Ctrl-C, and redeploy on save',
    'fnd deploy       # deploy it to your server',
    ...template.next,
  ].map(line => (process.platform === 'win32' ? withoutPosixSyntax(line) : line))
  const names = Object.keys(files)
  await session.print({ template: name, app, dir: resolve(dir), files: names }, () =>
    [`wrote the app ${app}: ${names.join(', ')}`, 'next:', ...next.map(line => `  ${line}`)].join(
      '\n',
    ),
  )
}

/** cmd.exe has no comments, and both shells of Windows would change the quotes of a JSON body. */
function withoutPosixSyntax(command: string): string {
  return command.startsWith('fnd ') ? command.replace(/ +# .*| -d '.*'/, '') : command
}
