/**
 * Stands in for npm, npx, yarn and pnpm in the commands of a service. It prints the shell command
 * that the package manager would run, so that no process of its own stays in memory or in the way
 * of signals. It runs from its own source text, so it must refer to nothing else in this file.
 */
export function printScriptCommand([tool = '', ...given]: string[]): void {
  const fs = process.getBuiltinModule('node:fs')
  const { dirname, join, resolve } = process.getBuiltinModule('node:path')
  const quote = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`
  const fail = (message: string): never => {
    console.error(`${tool}: ${message}`)
    process.exit(127)
  }
  const upFrom = (dir: string): string[] => (dir === '/' ? [dir] : [dir, ...upFrom(dirname(dir))])
  const read = (dir: string) => JSON.parse(fs.readFileSync(join(dir, 'package.json'), 'utf8'))
  const hasPackage = (dir: string) => fs.existsSync(join(dir, 'package.json'))
  const workspaceDir = (name: string): string => {
    if (hasPackage(name)) return resolve(name)
    const files = ['*', '*/*', '*/*/*'].flatMap(dirs => [
      ...new Bun.Glob(`${dirs}/package.json`).scanSync({ absolute: true }),
    ])
    const own = files.map(dirname).filter(dir => !dir.includes('/node_modules/'))
    return own.find(dir => read(dir).name === name) ?? fail(`there is no workspace ${name}`)
  }

  const isExec = (word = '') => /^(?:exec|x|dlx)$/.test(word)
  const args = /x$/.test(tool) ? ['exec', ...given] : given
  const words: string[] = []
  let start = process.cwd()
  let isOptional = false
  // npm takes options up to `--`. The others leave everything after the script's name to it.
  const wordsMax = () => {
    if (tool === 'npm' && !isExec(words[0])) return Infinity
    return /^run/.test(words[0] ?? '') || isExec(words[0]) ? 2 : 1
  }
  while (args.length > 0 && args[0] !== '--' && words.length < wordsMax()) {
    const arg = args.shift() ?? ''
    const [name = '', inline] = arg.split('=')
    const value = () => inline ?? args.shift() ?? ''
    if (/^(?:--prefix|--cwd|--dir|-C)$/.test(name)) start = resolve(value())
    else if (/^(?:--workspace|workspace|-w|--filter|-F)$/.test(name)) start = workspaceDir(value())
    else if (/^(?:--package|-p|--loglevel)$/.test(name)) value()
    else if (name === '--if-present') isOptional = true
    else if (!arg.startsWith('-')) words.push(arg)
  }
  const [verb = '', ...rest] = [...words, ...args.slice(args[0] === '--' ? 1 : 0)]
  const [name = '', ...extra] = /^run/.test(verb) || isExec(verb) ? rest : [verb, ...rest]

  const dir = upFrom(start).find(hasPackage) ?? start
  const project = hasPackage(dir) ? read(dir) : {}
  const hasServer = fs.existsSync(join(dir, 'server.js'))
  const scripts = { ...(hasServer && { start: 'node server.js' }), ...project.scripts }
  const bins = upFrom(dir).map(one => join(one, 'node_modules/.bin'))
  const withExtra = (command: string) => [command, ...extra.map(quote)].join(' ')
  const variables = { name: project.name, version: project.version, json: `${dir}/package.json` }
  const lines = [
    `export PATH=${quote(bins.join(':'))}:"$PATH" INIT_CWD="$PWD"`,
    ...Object.entries(variables).map(
      ([key, text]) => `export npm_package_${key}=${quote(text ?? '')}`,
    ),
  ]
  const run = (event: string, command: string, how = '') =>
    `npm_lifecycle_event=${quote(event)} ${how} sh -c ${quote(command)} || exit`
  if (!isExec(verb) && Object.hasOwn(scripts, name)) {
    const [before, after] = [scripts[`pre${name}`], scripts[`post${name}`]]
    lines.push(`cd ${quote(dir)}`)
    if (before) lines.push(run(`pre${name}`, before))
    lines.push(run(name, withExtra(scripts[name]), after ? '' : 'exec env'))
    if (after) lines.push(run(`post${name}`, after))
  } else if (!isExec(verb) && /^(?:|i|ci|install|add|prune)$/.test(name)) {
    fail('a service starts with the packages that were deployed; install them before the deploy')
  } else if (isExec(verb) || tool !== 'npm') {
    const command = name.replace(/^@[^/]+\//, '').replace(/@.*/, '')
    lines.push(`cd ${quote(start)}`, `exec ${withExtra(quote(command))}`)
  } else if (!isOptional) fail(`package.json has no script "${name}"`)
  console.log(lines.join('\n'))
}
