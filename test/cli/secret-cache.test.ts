import { expect, test } from 'bun:test'
import { markSecretMounts } from '../../src/cli/deploy/build/secret-cache.ts'

const marked = (dockerfile: string, token: string) =>
  markSecretMounts(dockerfile, new Map(Object.entries({ token, other: 'same' })))

test.each([
  'RUN --mount=type=secret,id=token make',
  'run --mount=type=cache,target=/c --mount=id=token,type=secret,env=TOKEN make',
  'RUN --mount=type=secret,target=/run/secrets/token make',
  'RUN --mount=type=secret,id=$NAME make',
  'RUN \\\r\n  # The registry needs it.\r\n  --mount="type=secret,id=token" \\\r\n  make',
])('the step depends on its secret: %j', step => {
  expect(marked(step, 'one')).toBe(marked(step, 'one'))
  expect(marked(step, 'one')).not.toBe(marked(step, 'two'))
  expect(marked(step, 'one').replace(/ --mount=type=tmpfs\S+/, '')).toBe(step)
})

test.each([
  'RUN --mount=type=secret,id=other make',
  'RUN echo --mount=type=secret,id=token',
  '# RUN --mount=type=secret,id=token make',
])('the step does not depend on another secret: %j', step => {
  expect(marked(step, 'one')).toBe(marked(step, 'two'))
})
