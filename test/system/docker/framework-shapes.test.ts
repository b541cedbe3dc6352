/**
 * Dockerfiles in the shapes that Rails, Next.js and Django projects have. Shell scripts stand in
 * for the frameworks, and do what matters to a deploy.
 */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { makeServiceImages } from './service-images.ts'
import { sharedDockerNode } from './shared.ts'

setDefaultTimeout(180_000)

const { daemon, fnd } = await sharedDockerNode(docker => makeServiceImages(docker, ['httpd']), {
  FND_HOT_START_TIMEOUT_MSECS: '1000',
})

const script = (...lines: string[]): string => `#!/bin/sh -e\n${lines.join('\n')}\n`

/** A page for busybox's httpd. Both arguments are expanded by the shell. */
const page = (status: string, body: string): string =>
  script(`printf 'HTTP/1.1 %s Status\\r\\nconnection: close\\r\\n\\r\\n%s' "${status}" "${body}"`)

/** Returns the warnings. */
async function deploy(work: Workspace, flags: string): Promise<string[]> {
  const { code, stderr } = await work.run(`deploy ${flags}`, { env: { DOCKER_HOST: daemon.host } })
  expect(code, stderr).toBe(0)
  return stderr.match(/^warning: .*/gm) ?? []
}

test('Rails: the entry point prepares the database, and a proxy listens first', async () => {
  using work = new Workspace(fnd, {
    'blog/Dockerfile': `ARG VERSION=1
      FROM like-httpd:$VERSION AS base
      WORKDIR /rails
      FROM base AS build
      COPY . .
      RUN chmod +x bin/* cgi-bin/*
      FROM base
      COPY --from=build /rails /rails
      RUN mkdir storage tmp && chown -R 1000:1000 storage tmp
      USER 1000:1000
      ENTRYPOINT ["/rails/bin/docker-entrypoint"]
      EXPOSE 80
      CMD ["./bin/thrust", "./bin/rails", "server"]`,
    'blog/.dockerignore': '/config/master.key\n/Dockerfile*\n',
    'blog/Gemfile': 'gem "rails"',
    'blog/Procfile.dev': 'web: bin/rails server\njs: yarn build --watch',
    'blog/package.json': '{ "scripts": { "build": "esbuild" } }',
    'blog/config/master.key': 'private',
    'blog/config/routes.rb': '',
    'blog/bin/docker-entrypoint': script(
      'case "$*" in *"./bin/rails server") echo prepared > storage/production.sqlite3; esac',
      'exec "$@"',
    ),
    'blog/bin/thrust': script('echo 502 > tmp/status', 'httpd -p 80', 'exec "$@"'),
    'blog/bin/rails': script('sleep 2', 'sed -i s/502/200/ tmp/status', 'exec sleep 1000'),
    'blog/cgi-bin/index.cgi': page(
      '$(cat ../tmp/status)',
      '$(id -u) $(cat ../storage/*) $(ls ../config)',
    ),
  })
  expect(await deploy(work, 'blog --dockerfile')).toEqual([
    expect.stringContaining('--volume /rails/storage'),
  ])
  expect(await work.get('/t/blog/blog/')).toBe('1000 prepared routes.rb')
  await work.ok('restart blog/blog --yes')
  expect((await fetch(`${fnd.url}/t/blog/blog/`)).status).toBe(200)
})

test('Next.js: the build gets its argument, and the server its HOSTNAME and a cache', async () => {
  using work = new Workspace(fnd, {
    'shop/Dockerfile': `FROM like-httpd:1 AS builder
      ARG NEXT_PUBLIC_API
      COPY . /standalone
      RUN cd /standalone && chmod +x cgi-bin/* && mkdir .next && echo $NEXT_PUBLIC_API > .next/api
      FROM like-httpd:1 AS runner
      WORKDIR /app
      COPY --from=builder --chown=node:node /standalone ./
      USER node
      EXPOSE 3000
      ENV PORT=3000 HOSTNAME="0.0.0.0"
      CMD ["sh", "-e", "server"]`,
    'shop/package.json':
      '{ "scripts": { "start": "next start" }, "dependencies": { "next": "*" } }',
    'shop/server': script(
      'mkdir .next/cache',
      'echo $HOSTNAME > .next/cache/host',
      'exec httpd -f -p $HOSTNAME:$PORT',
    ),
    'shop/cgi-bin/index.cgi': page('200', '$(cat ../.next/api) $(cat ../.next/cache/host)'),
  })
  expect(await deploy(work, 'shop --dockerfile --build-arg NEXT_PUBLIC_API=one')).toEqual([])
  expect(await work.get('/t/shop/shop/')).toBe('one 0.0.0.0')
  expect(await deploy(work, 'shop --build-arg NEXT_PUBLIC_API=two')).toEqual([])
  expect(await work.get('/t/shop/shop/')).toBe('two 0.0.0.0')
})

test('Django: it migrates, checks the host, and has SQLite beside its code', async () => {
  using work = new Workspace(fnd, {
    'polls/Dockerfile': `FROM like-httpd:1
      WORKDIR /app
      COPY . .
      RUN chmod +x manage.py gunicorn cgi-bin/* && ./manage.py collectstatic
      EXPOSE 8000
      CMD ./manage.py migrate && ./gunicorn`,
    'polls/requirements.txt': 'django\ngunicorn\n',
    'polls/manage.py': script(
      'case $1 in migrate) echo rows > db.sqlite3;; *) echo css > static; esac',
    ),
    'polls/gunicorn': script("trap 'echo Shutting down; exit' TERM", 'httpd -f -p 8000 &', 'wait'),
    'polls/cgi-bin/index.cgi': page(
      '$([ -n "$ALLOWED_HOSTS" ] && echo 200 || echo 400)',
      '$(cat ../db.sqlite3) $(cat ../static)',
    ),
  })
  const logs = (text: string) =>
    until(async () => (await work.ok('logs polls/polls')).includes(text), text, 60_000)
  expect(await deploy(work, 'polls --dockerfile')).toEqual([
    expect.stringMatching(/db\.sqlite3 .* a directory without code/),
  ])
  await logs('ALLOWED_HOSTS, add polls.polls.localhost')
  const warnings = await deploy(work, 'polls --config ALLOWED_HOSTS=.localhost --volume /app')
  expect(warnings.join()).toContain("the volume /app contains the image's WORKDIR")
  expect(await work.get('/t/polls/polls/')).toBe('rows css')
  await logs('Shutting down')
})
