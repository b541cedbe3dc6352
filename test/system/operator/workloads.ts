/**
 * The files of the two workloads. Each has a database, a web service, a job or release command, and
 * a third service. All are busybox, and ask the gate whether they may start.
 */
import type { Files } from '../../deploy/base-workspace.ts'
import type { Deploy } from './actions.ts'

export const image = 'operator:1'

export interface Addresses {
  /** The URL of the gate. */
  readonly gate: string
  /** The two ports that the database can publish. */
  readonly ports: readonly number[]
}

/** Only the server itself has `SERVING`, by which the observer finds it in /proc. */
const start = `#!/bin/sh
export FILES=$(cat /site/version 2>/dev/null)
busybox wget -q -O /dev/null "$GATE/$SERVICE?release=$RELEASE&files=$FILES" || exit 1
[ $SERVICE = job ] && exit 0
[ "\${OWN_CONFIG:-0}" -ge 0 ] || exit 1
export SERVING=$GATE
[ -z "$IS_WORKER" ] || exec busybox sleep 86400
exec busybox httpd -f -p "\${LISTEN:-$PORT}" -h "$(dirname "$0")/www"
`

/** `call?7` stores the row 7 through `web`, and `call` only names the release. */
const call = `#!/bin/sh
store() {
  if [ $SERVICE = db ]; then touch "$DATA/row-$1"; return; fi
  [ "$(busybox wget -q -O - "http://db:5432/cgi-bin/call?$1")" ] || return
  [ -z "$FILES" ] || touch "/site/upload-$1"
}
[ -z "$QUERY_STRING" ] || store "$QUERY_STRING" || exit 1
printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$SERVICE $RELEASE"
`

/** These are executable. */
export const programs = { 'start.sh': start, 'www/cgi-bin/call': call }

export function hostNameOf(number: number): string {
  return `shop-${number}.test`
}

function publishedOf({ source }: Deploy, { ports }: Addresses): string[] {
  return source.port === 0 ? [] : [`127.0.0.1:${ports[source.port - 1]}:5432`]
}

export function projectFiles(deploy: Deploy, addresses: Addresses): Files {
  const { source, flaw } = deploy
  const folder = (dir: string, release: number, procfile: Record<string, string>) => ({
    ...Object.fromEntries(Object.entries(programs).map(([name, text]) => [`${dir}/${name}`, text])),
    [`${dir}/run.sh`]: `export GATE=${addresses.gate} RELEASE=${release} "$@"\nexec sh ./start.sh\n`,
    [`${dir}/Procfile`]: Object.entries(procfile)
      .map(([type, variables]) => `${type}: exec sh run.sh ${variables}\n`)
      .join(''),
  })
  const common = { stop_timeout: 1, memory: 64 }
  const publish = publishedOf(deploy, addresses)
  const services = {
    db: { ...common, code: 'db', volumes: ['data'], tcp: [5432], publish },
    web: {
      ...common,
      code: 'web',
      host: hostNameOf(source.host),
      ...(flaw === 'build' && { build: ['false'] }),
      ...(flaw === 'secret' && { expects: { config: [{ name: 'MISSING', required: true }] } }),
    },
    [source.helper]: { ...common, code: source.helper },
  }
  return {
    'app.yaml': JSON.stringify({ name: 'shop', services }),
    ...folder('db', source.db, { web: 'SERVICE=db LISTEN=5432 DATA=$PWD/data' }),
    ...folder('web', source.web, { web: 'SERVICE=web', release: 'SERVICE=job' }),
    ...folder(source.helper, 1, { worker: `SERVICE=${source.helper} IS_WORKER=1` }),
  }
}

export function composeFiles(deploy: Deploy, addresses: Addresses): Files {
  const { source, flaw } = deploy
  const service = (name: string, release: number, volume: string, more = {}) => ({
    image,
    pull_policy: 'never',
    stop_grace_period: '1s',
    environment: { GATE: addresses.gate, SERVICE: name, RELEASE: String(release), ...more },
    volumes: [volume],
  })
  const services = {
    db: {
      ...service('db', source.db, 'rows:/data', { LISTEN: '5432', DATA: '/data' }),
      'x-fnd': { tcp: [5432], publish: publishedOf(deploy, addresses) },
    },
    migrate: { ...service('job', source.web, './site:/site'), depends_on: ['db'] },
    web: {
      ...service('web', source.web, './site:/site', { LISTEN: '8080' }),
      ports: [8080],
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
      'x-fnd': { host: hostNameOf(source.host) },
      ...(flaw === 'build' && { image: undefined, build: './broken' }),
      ...(flaw === 'secret' && { secrets: ['missing'] }),
    },
    [source.helper]: {
      ...service(source.helper, 1, './site:/site:ro', { LISTEN: '2525' }),
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
      'x-fnd': { tcp: [2525] },
    },
  }
  const secrets = flaw === 'secret' ? { secrets: { missing: { external: true } } } : {}
  return {
    'compose.yaml': JSON.stringify({ name: 'shop', services, volumes: { rows: {} }, ...secrets }),
    'broken/Dockerfile': `FROM ${image}\nCOPY missing /\n`,
    'site/version': String(source.files),
    // The next version deletes this file, and a rollback must bring it back.
    [`site/only-${source.files}`]: 'page',
  }
}
