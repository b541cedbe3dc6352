/** A deploy finds the access rules that fnd would drop, and overlooks harmless files. */
import { expect, test } from 'bun:test'
import { join, relative } from 'node:path'
import { findRestriction } from '../../src/bundler/access-rules/htaccess.ts'
import { buildBundleContent, type CodeOptions } from '../../src/bundler/content.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

type Files = Record<string, string>

async function ruleIn(files: Files, path: string, options: CodeOptions = {}) {
  const dir = tree({ '.git/HEAD': '', ...files })
  const { droppedRule } = await buildBundleContent(join(dir, path), options)
  return droppedRule && relative(dir, droppedRule.file)
}

const paths = ['/index.html', '/staff/pay.csv']
const restrictedBy = (text: string) => findRestriction([{ dir: '/', text }], paths)?.path

test.each([
  ['AuthType Basic\nrequire valid-user', '/index.html'],
  ['Order deny,allow\nDeny from all\nAllow from 10.0.0.0/8', '/index.html'],
  ['Order allow,deny\nAllow from 10.1.1.1', '/index.html'],
  ['<RequireAll>\nRequire all granted\nRequire not ip 10.1.1.1\n</RequireAll>', '/index.html'],
  ['<Limit GET POST>\nRequire user ada\n</Limit>', '/index.html'],
  ['<Files "*.csv">\n<IfModule x>\nRequire all denied\n</IfModule>\n</Files>', '/staff/pay.csv'],
  ['Require all denied\n<Files index.html>\nRequire all granted\n</Files>', '/staff/pay.csv'],
  ['RewriteRule ^staff/ - [NC,F]', '/staff/pay.csv'],
  ['RedirectMatch 404 \\.csv$', '/staff/pay.csv'],
  ['RewriteCond %{REMOTE_ADDR} !^10\\.\nRewriteRule ^staff - [F]', '/staff/pay.csv'],
  ['RewriteCond %{HTTP_COOKIE} !key=1\nRewriteRule ^staff /in.html [R,L]', '/staff/pay.csv'],
])('%j restricts %s', (text, path) => {
  expect(restrictedBy(text)).toBe(path)
})

test.each([
  'Options -Indexes\n# Require valid-user\nRequire all granted',
  'Order allow,deny\nAllow from all',
  'RewriteCond %{REQUEST_FILENAME} !-f\nRewriteRule ^ index.html [L]',
  'RewriteCond %{HTTP:Authorization} .\nRewriteRule .* - [E=HTTP_AUTHORIZATION:1]',
  'RewriteCond %{HTTP_REFERER} !example\nRewriteRule . - [F]',
  'RewriteCond %{SCRIPT_FILENAME} -f\nRewriteRule "(^|/)\\." - [F]',
  '<FilesMatch "(?i)\\.(env|sql)$">\nOrder allow,deny\nDeny from all\n</FilesMatch>',
  '<LimitExcept GET HEAD>\nRequire all denied\n</LimitExcept>',
])('%j restricts nothing', text => {
  expect(restrictedBy(text)).toBeUndefined()
})

const site = { 'www/index.html': '', 'www/staff/pay.html': '' }
const check = "if (!request.headers.has('cookie')) return new Response('', { status: 401 })"
const pagesGuard = `export function onRequest({ request, next }) { ${check}; return next() }`
const pagesCors = `export function onRequest({ request, next }) {
  if (request.method === 'OPTIONS') return new Response()
  console.log('if')
  return next()
}`
const guard = `export default function (request) { ${check} }`
const role = (from: string) =>
  `[[redirects]]\nfrom = "${from}"\nto = "/:splat"\nstatus = 200\nconditions = { Role = ["a"] }`
const azure = (route: string, name: string) =>
  JSON.stringify({ routes: [{ route, allowedRoles: [name] }] })
const iis = (path: string) =>
  `<location path="${path}"><authorization><deny users="?"/></authorization></location>`

test.each([
  ['www/staff/.htaccess', '\ufeffRequire valid-user\r\n'],
  ['www/Web.config', iis('Staff')],
  ['www/staticwebapp.config.json', azure('/staff*', 'authenticated')],
  ['www/_worker.js', `export default { fetch(request) { ${check} } }`],
  ['Staticfile.auth', 'ada:hash'],
  ['nginx.conf', 'location / { auth_basic "Staff"; }'],
  ['netlify.toml', role('/staff/*')],
  ['netlify.toml', '[[headers]]\nfor = "/*"\n[headers.values]\nBasic-Auth = "ada:1"'],
  ['vercel.json', '{"routes": [{"src": "/staff/.*", "status": 401}]}'],
  ['_redirects', '/staff/* 200! Role=admin'],
  ['functions/staff/_middleware.ts', pagesGuard],
  ['functions/[[path]].js', pagesGuard],
  ['middleware.ts', `${guard}\nexport const config = { matcher: ['/a', '/staff/:rest*'] }`],
  ['netlify/edge-functions/gate.ts', `${guard}\nexport const config = { path: '/*' }`],
])('a site would drop %s', async (name, text) => {
  expect(await ruleIn({ ...site, [name]: text }, 'www')).toBe(name)
})

test.each<Files>([
  { 'www/staff/.htaccess': 'Require valid-user', 'www/.fndignore': 'staff' },
  { 'www/logs/.htaccess': 'Deny from all' },
  { 'www/web.config': `${iis('other')}<!-- <deny users="*"/> -->` },
  { 'www/staticwebapp.config.json': azure('/*', 'anonymous') },
  { 'netlify.toml': `${role('/api/*')}\n[[redirects]]\nfrom = "/*"\nto = "/404"\nstatus = 404` },
  { _redirects: '/staff/* 401!', 'www/_redirects': '/staff/* 401!' },
  { 'functions/api/_middleware.js': pagesGuard },
  { 'functions/_middleware.js': pagesCors },
  { 'middleware.js': `${guard}\nexport const config = { matcher: '/api/:rest*' }` },
  { 'www/middleware.js': 'export default store => next => action => action && next(action)' },
  { 'netlify/edge-functions/geo.js': `${guard}\nexport const config = { path: '/geo' }` },
])('a site with %j drops nothing', async files => {
  expect(await ruleIn({ ...site, ...files }, 'www')).toBeUndefined()
})

const handler = 'export const handler = async () => ({ statusCode: 200 })'
const serverless = (name: string) => `functions:
  a: { handler: src/${name}.handler, events: [{ httpApi: { authorizer: { name: jwt } } }] }
  b: { handler: src/pay.other, events: [{ http: GET b }] }`
const sam = (auth: string) => `Resources:
  Gate: { Properties: { Auth: { DefaultAuthorizer: Users } } }
  Pay:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: src/
      Handler: pay.handler
      Events: { Get: { Type: Api, Properties: { RestApiId: !Ref Gate, Auth: { ${auth} } } } }`

test.each<[string, string, string, boolean]>([
  ['functions/staff/pay.js', 'functions/_middleware.js', pagesGuard, true],
  ['functions/pay.js', 'functions/staff/_middleware.js', pagesGuard, false],
  ['api/pay.js', 'middleware.js', guard, true],
  ['jobs/pay.js', 'middleware.js', guard, false],
  ['netlify/functions/pay.js', 'netlify.toml', role('/.netlify/functions/*'), true],
  ['src/pay.js', 'serverless.yml', serverless('pay'), true],
  ['src/pay.js', 'serverless.yml', serverless('other'), false],
  ['src/pay.js', 'template.yaml', sam(''), true],
  ['src/pay.js', 'template.yaml', sam('Authorizer: NONE'), false],
  [
    'supabase/functions/a/index.ts',
    'supabase/config.toml',
    '[functions.a]\nverify_jwt = true',
    true,
  ],
])('the function %s is judged by %s', async (entry, name, text, isDropped) => {
  expect(await ruleIn({ [entry]: handler, [name]: text }, entry)).toBe(isDropped ? name : undefined)
})

test('a function that imports its middleware drops nothing', async () => {
  const chain = `import { onRequest as guard } from './_middleware.js'
    export const onRequest = [guard, () => new Response()]`
  const files = { 'functions/_middleware.js': pagesGuard, 'functions/pay.js': chain }
  expect(await ruleIn(files, 'functions/pay.js')).toBeUndefined()
})

test('a service that was a Lambda handler would drop its authorizer', async () => {
  const files = { 'serverless.yml': serverless('app'), Procfile: 'web: node app.js' }
  const adapted = { 'package.json': '{"dependencies": {"serverless-http": "*"}}' }
  expect(await ruleIn(files, '.')).toBeUndefined()
  expect(await ruleIn({ ...files, ...adapted }, '.')).toBe('serverless.yml')
})

const php = {
  'public/index.php': '',
  'data/.htaccess': 'Deny from all',
  'data/users.db': '',
  'router.php': '<?php echo 1;',
  run: '#!/bin/sh\nexec php -S 127.0.0.1:$PORT\n',
}

test.each<[CodeOptions, boolean]>([
  [{ start: 'php -S 0.0.0.0:$PORT' }, true],
  [{ start: './run' }, true],
  [{ exec: true, entry: 'run' }, true],
  [{ start: 'python3 -m http.server $PORT' }, true],
  [{ start: 'npx serve -l 3000' }, true],
  [{ start: 'npx serve -l 3000 public' }, false],
  [{ start: 'php -S 0.0.0.0:$PORT -t public' }, false],
  [{ start: 'php -S 0.0.0.0:$PORT router.php' }, false],
  [{ start: 'vendor/bin/heroku-php-apache2' }, false],
  [{ start: 'node server.js' }, false],
])('the server of %j would ignore a .htaccess: %p', async (options, isDropped) => {
  expect(await ruleIn(php, '.', options)).toBe(isDropped ? 'data/.htaccess' : undefined)
})
