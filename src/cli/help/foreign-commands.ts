/** Points from the commands of Heroku, Dokku, Fly and Docker to those of fnd. Pure. */

const scale =
  'for workers: fnd fns scale <app>/<service> worker=3; ' +
  'for web instances: fnd fns update <app>/<service> --instances 2'
const domains =
  'fnd apps show <app> lists the domains; to change them, name all under host in app.yaml, or each with --host in a deploy'
const databases =
  'a database is a service, as in: ' +
  'fnd deploy --image postgres:17 --app <app> --name db --volume /var/lib/postgresql/data --tcp 5432'

const rows: readonly (readonly [words: readonly string[], pointer: string])[] = [
  [['functions'], 'did you mean fns?'],
  [['services', 'ls', 'list'], 'fnd fns list shows the services and functions'],
  [
    ['ps', 'dyno', 'machine', 'machines'],
    'fnd fns list shows the state of each service, and fnd fns show <app>/<service> its processes',
  ],
  [['scale', 'ps:scale', 'replicas'], scale],
  [['ps:type', 'ps:resize', 'resource'], 'use: fnd fns update <app>/<service> --memory 1GiB'],
  [['ps:restart'], 'use: fnd restart <app>/<service>'],
  [['ps:stop', 'down', 'maintenance'], 'fnd stop <app> stops an app, and fnd start resumes it'],
  [['ps:start'], 'use: fnd start <app>/<service>'],
  [['releases', 'release', 'deployments', 'history'], 'use: fnd versions <app>/<service>'],
  [['releases:rollback'], 'use: fnd rollback <app>/<service>'],
  [['domains', 'domain'], domains],
  [['info', 'open', 'inspect'], 'fnd apps show <app> shows an app with its domains'],
  [['env'], 'use fnd config for variables, and fnd secrets for those that must stay secret'],
  [
    ['ssh', 'shell', 'attach', 'ps:exec'],
    'fnd enter <app>/<service> opens a shell in a running container, and fnd exec <app>/<service> -- sh in a new sandbox',
  ],
  [['cron', 'scheduler'], 'use: fnd schedules'],
  [['push', 'launch'], 'use: fnd deploy'],
  [['up'], 'use: fnd deploy, or for a Compose file: fnd deploy compose.yaml'],
  [
    ['compose'],
    'deploy with: fnd deploy compose.yaml; docs/topics/compose.md#commands has the other commands',
  ],
  [['stats'], 'use: fnd top <app>'],
  [['cp'], 'use: fnd volumes cp <app>/<service>:<path> <file>'],
  [['storage'], 'use: fnd volumes'],
  [['letsencrypt'], 'the server gets certificates with --acme, and fnd certs lists them'],
  [['pg', 'postgres', 'mysql', 'addons'], databases],
  [['pipelines'], 'a stage of app.yaml is a second app: fnd deploy --stage <name>'],
  [
    ['healthcheck', 'checks'],
    'set a health check with: fnd fns update <app>/<service> --health-path /up',
  ],
]

const pointers = new Map(rows.flatMap(([words, pointer]) => words.map(word => [word, pointer])))

/** A word such as `domains:add` has the pointer of its group, unless it has its own. */
export function pointerFor(word: string): string | undefined {
  return pointers.get(word) ?? pointers.get(word.replace(/:.*/, ''))
}

export const runPointer =
  "to run a command with a service's code and secrets: fnd exec <app>/<service> -- <command>"

/** By the command, and the beginning of the parser's complaint. */
const usageRows: readonly (readonly [command: RegExp, complaint: RegExp, pointer: string])[] = [
  [/^run$/, /^too many arguments|^unknown option '(?:-a|--app)'/, runPointer],
  [
    /^exec$/,
    /^unknown option '(?:-w|--workdir)\b/,
    "change the folder in the command: -- 'cd <dir> && <command>'",
  ],
  [/^exec$/, /^unknown option/, 'put -- before the command: fnd exec <app>/<service> -- ls -la'],
  [
    /^enter$/,
    /^unknown option '(?:-[itT]+|--interactive|--tty|--no-TTY)'/,
    'leave it out: the command gets a terminal unless you redirect its input or output',
  ],
  [
    /^enter$/,
    /^unknown option '(?:-e|--env)'/,
    'set it in the command: -- env NAME=value <command>',
  ],
  [/^enter$/, /^unknown option/, 'put -- before the command: fnd enter <app>/<service> -- ls -la'],
  [
    /^(?:deploy|diff|dev)$/,
    /^unknown option '(?:-f|--file)'/,
    'name Compose files as arguments, as in: fnd deploy compose.yaml fnd.yaml',
  ],
  [/^(?:restart|stop|start|logs)$/, /^too many arguments/, 'name one service as <app>/<service>'],
  [
    /^volumes?$/,
    /^too many arguments for 'list'/,
    'it lists all volumes; for the snapshots of one: fnd volumes snapshots <app>/<service>',
  ],
  [
    /^service$/,
    /^unknown command/,
    "fnd service has install and uninstall, for systemd; your apps' services are under fnd fns",
  ],
  [/^logs$/, /^unknown option '(?:-t|--tail)'/, 'follow with -f, or show the last lines with -n'],
  [
    /^schedules?$/,
    /^unknown option '--timeout'/,
    'the service has the time limit: fnd fns update <app>/<service> --async-timeout 2h',
  ],
  [
    /^(?:logs|config|secrets|restart|stop|start)$/,
    /^unknown option '(?:-a|--app)'/,
    'name the app as an argument, as in: fnd logs <app>',
  ],
]

/** For a command that fnd has too, but with other arguments. */
export function usagePointerFor(command: string, complaint: string): string | undefined {
  return usageRows.find(([name, text]) => name.test(command) && text.test(complaint))?.[2]
}
