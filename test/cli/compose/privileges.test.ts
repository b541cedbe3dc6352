/** A key that restricts a container is applied or refused. */
import { expect, test } from 'bun:test'
import { withWeb } from './read.ts'

const allButBinding = 'CHOWN,DAC_OVERRIDE,FOWNER,FSETID,KILL,SETGID,SETPCAP,SETUID,SYS_CHROOT'

test.each([
  ['read_only: true', { read_only: true }],
  ['cap_drop: [all], cap_add: [CAP_NET_BIND_SERVICE]', { cap_drop: allButBinding }],
  ['cap_drop: [cap_setuid, KILL, NET_RAW], cap_add: [KILL]', { cap_drop: 'SETUID' }],
  ['tmpfs: ["/a:noexec,size=64m", /b]', { tmpfs_options: { '/a': 'noexec,size=64m' } }],
  ['read_only: true, tmpfs: /tmp', { tmpfs: '/tmp', tmpfs_options: { '/tmp': 'noexec' } }],
  [
    'volumes: [{type: tmpfs, target: /a, read_only: true, tmpfs: {size: 2m, mode: 0700}}]',
    { tmpfs_options: { '/a': 'ro,size=2m,mode=700' } },
  ],
])('%s is applied', (keys, fields) => {
  const { fn, refusals, notes } = withWeb(keys)
  expect([refusals, notes]).toEqual([[], ''])
  expect(fn().fields).toMatchObject(fields)
})

test.each([
  'read_only: false',
  'cap_drop: [NET_RAW, SYS_ADMIN]',
  'security_opt: ["no-new-privileges:true", apparmor=docker-default]',
  'labels: [traefik.http.middlewares.a.basicauth.users=ada]',
])('%s changes no setting, and so restarts nothing', keys => {
  const { fn, refusals, notes } = withWeb(keys)
  expect([refusals, notes]).toEqual([[], ''])
  expect(fn().fields).toEqual(withWeb('').fn().fields)
})

test.each([
  ['read_only: ture', 'read_only must be true or false'],
  ['cap_drop: [SETUDI]', 'SETUDI, which is no capability'],
  ['security_opt: ["seccomp=./strict.json"]', 'cannot apply seccomp=./strict.json'],
  ['security_opt: ["apparmor:strict"]', 'cannot apply apparmor:strict'],
  ['security_opt: ["label=type:strict_t"]', 'cannot apply label=type:strict_t'],
  ['tmpfs: "/a:rbind"', 'the option rbind'],
  ['ports: [80], labels: [traefik.http.middlewares.a.basicAuth.users=ada]', "proxy's access rule"],
  ['ports: [80], labels: [traefik.http.routers.a.middlewares=authelia@file]', 'access rule'],
  ['ports: [80], labels: {caddy.basic_auth.ada: hash}', 'caddy.basic_auth.ada is refused'],
])('%s is refused', (keys, reason) => {
  expect(withWeb(keys).refusals).toEqual([expect.stringContaining(reason)])
})

test('an option that lifts a protection, and labels that only route, are accepted', () => {
  const labels = 'labels: [traefik.enable=true, traefik.http.routers.auth.middlewares=gzip]'
  const { refusals, notes } = withWeb(`ports: [80], ${labels}, security_opt: [seccomp=unconfined]`)
  expect(refusals).toEqual([])
  expect(notes).toContain('security_opt is ignored')
})
