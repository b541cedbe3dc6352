/** Stacks that mount files and folders of their project. */
import { type Stacks, serve } from './run.ts'

const projectMount = 'a mount of the project'
const owners = 'owners and modes of mounted files'

export const mountStacks: Stacks = {
  async 'services share a folder, and paths inside it'(run) {
    run.write({ 'html/index.html': 'v1', 'html/up/a': '', 'html/old': '' })
    run.define({
      php: { script: serve, volumes: ['./html:/www'] },
      web: { script: serve, volumes: ['./html:/www:ro'], ports: ['9001:8000'] },
      thumbs: { script: serve, volumes: ['./html/up:/up', './html/index.html:/page'] },
    })
    await run.up()
    await run.exec('thumbs', 'echo small > /up/b')
    await run.exec(
      'web',
      'cat /www/up/b; touch /www/c',
      'small touch: /www/c: Read-only file system',
    )
    await run.local('echo v2 > html/index.html; rm html/old')
    await run.up()
    await run.visit('web', 9001, 'v2')
    await run.exec('thumbs', 'cat /page; ls /up; echo v3 > /page', 'v2 a b')
    await run.sees('php', 'ls /www; cat /www/index.html', 'index.html up v3')
  },

  async "the whole project is mounted around the image's node_modules"(run) {
    run.write({
      'index.js': 'v1',
      'node_modules/dep': 'host',
      '.git/HEAD': '',
      '.gitignore': 'dist',
      'dist/a': '',
    })
    await run.local('ln -s index.js link; mkdir empty')
    run.define({
      web: { script: serve, volumes: ['.:/app', '/app/node_modules'], working_dir: '/app' },
    })
    await run.up()
    await run.sees('web', 'ls', 'compose.yaml dist empty index.js link node_modules')
    await run.sees('web', 'ls -d .git*', {
      row: projectMount,
      compose: '.git .gitignore',
      fnd: '.gitignore',
    })
    await run.sees('web', 'readlink link; cat node_modules/dep', 'index.js image')
    await run.exec('web', 'echo added > node_modules/new; echo made > made')
    run.write({ 'index.js': 'v2' })
    await run.up()
    await run.sees('web', 'cat made node_modules/new index.js', 'made added v2')
    await run.oneOff('web', 'cat made; echo once > once', 'made')
    await run.sees('web', 'cat once', 'once')
  },

  async 'two users write to the same folders'(run) {
    run.write({ 'open/a': '', 'own/a': '', 'plain/a': '' })
    await run.local('mkdir empty; chmod 777 open; chown -R 1001:1001 own; chown 999:999 empty')
    const volumes = ['open', 'own', 'empty', 'plain'].map(name => `./${name}:/${name}`)
    run.define({
      app: { script: serve, user: '1001:1001', volumes },
      db: { script: serve, user: '999:999', volumes },
    })
    await run.up()
    await run.exec('app', 'touch /open/app /own/app')
    await run.exec('db', 'touch /open/db /empty/db')
    await run.exec('app', 'touch /empty/app', 'touch: /empty/app: Permission denied')
    await run.exec('db', 'touch /plain/db', {
      row: owners,
      compose: 'touch: /plain/db: Permission denied',
      fnd: '',
    })
  },

  async 'an entry point edits its mounts, and crashes'(run) {
    run.write({ 'conf/app.ini': 'host=HOST\n', 'one.ini': 'one\n', 'rows/seed': 'v1\n' })
    const script = `set -e; chown -R 999:999 /rows /conf; chmod 700 /rows
      sed -i s/HOST/db/ /conf/app.ini; grep -q key /one.ini || echo key >> /one.ini; ${serve}`
    const volumes = ['./conf:/conf', './one.ini:/one.ini', './rows:/rows']
    const state = 'cat /conf/app.ini /one.ini /rows/seed; stat -c %u:%a /rows /rows/seed'
    run.define({ db: { script, volumes, restart: 'always' } })
    await run.up()
    await run.sees('db', state, 'host=db one key v1 999:700 999:644')
    await run.exec('db', 'touch /tmp/mark')
    await run.crash('db')
    await run.sees('db', state, 'host=db one key v1 999:700 999:644')
    await run.sees('db', 'ls /tmp', 'mark')
    run.write({ 'rows/seed': 'v2\n' })
    await run.up()
    await run.sees('db', state, 'host=db one key v2 999:700 999:644')
  },

  async 'the project and the service change the same files'(run) {
    run.write({ 'conf/a': 'v1', 'one.ini': 'v1' })
    run.define({ web: { script: serve, volumes: ['./conf:/conf', './one.ini:/one.ini'] } })
    await run.up()
    await run.exec('web', 'echo own > /conf/a; echo own > /one.ini')
    run.write({ 'conf/a': 'v2\n', 'one.ini': 'v2\n' })
    await run.up()
    await run.sees('web', 'cat /conf/a /one.ini', {
      row: projectMount,
      compose: 'v2 v2',
      fnd: 'own own',
    })
  },

  async 'going back to older files keeps an upload'(run) {
    run.write({ 'www/index.html': 'v1', 'www/old': '' })
    run.define({ web: { script: serve, volumes: ['./www:/www'], ports: ['9002:8000'] } })
    await run.up()
    await run.local('echo v2 > www/index.html; mv www/old www/new')
    await run.up()
    await run.exec('web', 'touch /www/upload; ls /www', 'index.html new upload')
    await run.rollBack('web', 'echo v1 > www/index.html; mv www/new www/old')
    await run.visit('web', 9002, 'v1')
    await run.sees('web', 'ls /www', 'index.html old upload')
  },

  async "Laravel's storage has its subfolders and its link"(run) {
    run.write({
      'public/index.php': '',
      'storage/app/.gitignore': '',
      'storage/logs/.gitignore': '',
    })
    await run.local('ln -s ../storage/app public/storage; mkdir storage/views')
    const web = { script: serve, volumes: ['./public:/app/public:ro'] }
    run.define({ web, php: { ...web, volumes: [...web.volumes, './storage:/app/storage'] } })
    await run.up()
    await run.exec(
      'php',
      'cd /app; touch public/storage/a; ls storage storage/app',
      'storage: app logs views storage/app: a',
    )
    await run.sees('web', 'readlink /app/public/storage', '../storage/app')
    await run.sees('php', 'ls -A /app/storage/logs', {
      row: 'placeholders',
      compose: '.gitignore',
      fnd: '',
    })
    await run.local('ln -s /etc/passwd public/users')
    await run.up({ row: 'a link in a mounted folder', compose: 'ok', fnd: 'fails' })
  },

  async 'secrets and configs state their modes'(run) {
    run.write({ word: '' })
    run.env = { WORD: 'a' }
    const secrets = [
      { source: 'variable', target: '/s/1', mode: 0o440, gid: '7' },
      { source: 'variable', target: '/s/2', mode: '0400', uid: '1001' },
      { source: 'variable', target: '/s/3', mode: 400, uid: '5', gid: '6' },
      { source: 'file', target: '/file', mode: '0400' },
    ]
    const configs = [{ source: 'text', target: '/s/4', mode: '550' }]
    run.define(
      { web: { script: serve, secrets, configs } },
      {
        secrets: { variable: { environment: 'WORD' }, file: { file: 'word' } },
        configs: { text: { content: 'a' } },
      },
    )
    await run.up()
    await run.sees('web', 'stat -c %u:%g:%a /s/*', '0:7:440 1001:0:400 5:6:620 0:0:550')
    const row = 'mode, uid and gid of a secret or config'
    await run.sees('web', 'stat -c %a /file', { row, compose: '644', fnd: '400' })
  },

  async 'private files are mounted'(run) {
    const key = '-----BEGIN PRIVATE KEY-----\nZmFrZQ==\n-----END PRIVATE KEY-----\n'
    run.write({
      'db.key': key,
      'ssh/id_rsa': key,
      'tls.pem': key,
      'acme.json': '',
      'word.txt': 'a',
    })
    await run.local('chmod 600 *.* ssh/id_rsa; chmod 700 ssh; chown 999:999 db.key')
    const volumes = [
      './db.key:/db.key:ro',
      './ssh:/ssh',
      './acme.json:/acme.json',
      './word.txt:/word.txt:ro',
    ]
    run.define(
      { db: { script: serve, secrets: ['tls'], volumes } },
      { secrets: { tls: { file: 'tls.pem' } } },
    )
    await run.up()
    await run.sees(
      'db',
      'stat -c %u:%a /db.key /ssh/id_rsa /acme.json /run/secrets/tls',
      '999:600 0:600 0:600 0:600',
    )
    await run.sees('db', 'stat -c %a /ssh /word.txt', {
      row: owners,
      compose: '700 600',
      fnd: '755 644',
    })
  },
}
