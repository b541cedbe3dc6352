/** Generates a Dockerfile for a function that has a `runtime` but no Dockerfile. Pure. */
import { CliError } from '../../base/cli-error.ts'
import type { ProjectFn } from './load.ts'

interface Step {
  readonly language: string
  /** The step applies if this file exists. */
  readonly file: string
  /** Runs in the build image, in /function. */
  readonly run: string
  readonly env?: string
}

const steps: readonly Step[] = [
  { language: 'go', file: 'go.mod', run: 'go build -mod=mod -o func' },
  // Without modules, Go finds `vendor` only below GOPATH.
  {
    language: 'go',
    file: 'func.go',
    run: 'mkdir -p /go/src && cp -r . /go/src/func && cd /go/src/func && GOPATH=/go GO111MODULE=off go build -o /function/func',
  },
  { language: 'node', file: 'package.json', run: 'npm install --production' },
  {
    language: 'python',
    file: 'requirements.txt',
    run: '$(command -v pip3 || echo pip) install --target /python -r requirements.txt',
    env: 'PYTHONPATH=/function:/python',
  },
  {
    language: 'ruby',
    file: 'Gemfile',
    run: 'GEM_PATH=$(gem env path) GEM_HOME=/function/gems bundle install',
    env: 'GEM_HOME=/function/gems',
  },
  {
    language: 'java',
    file: 'pom.xml',
    run: 'mvn package dependency:copy-dependencies -DskipTests -DincludeScope=runtime -DoutputDirectory=app && cp target/*.jar app',
  },
]

interface Images {
  readonly builder: string
  readonly runner: string
}

/** Fn's Java images, whose entry point is the FDK. Those of Java 8 have no version in their tag. */
function javaImages(tag: string): Images {
  const version = tag.replace(/^1\./, '') || '17'
  const jdk = version === '8' ? '' : `jdk${version}-`
  const jre = Number(version) > 9 ? `jre${version}-` : jdk
  return {
    builder: `fnproject/fn-java-fdk-build:${jdk}latest`,
    runner: `fnproject/fn-java-fdk:${jre}latest`,
  }
}

function stockImages(language: string, tag: string, isIron: boolean): Images {
  if (language === 'java' && !isIron) return javaImages(tag)
  const stock = `${isIron ? 'iron' : 'fnproject'}/${language}`
  return {
    builder: `${stock}:${tag === '' ? 'dev' : `${tag}-dev`}`,
    runner: `${stock}:${tag || 'latest'}`,
  }
}

/** A line break would start another instruction, and a backslash would swallow the next one. */
function oneLine(file: string, field: string, value = ''): string {
  const text = value.trim()
  if (!/[\p{Cc}\\]/u.test(text)) return text
  const message = `${file}: ${field} must be one line without backslashes: ${JSON.stringify(text)}`
  throw new CliError('usage', message, { hint: 'for more build steps, add a Dockerfile' })
}

export function dockerfileOf(fn: ProjectFn, has: (file: string) => boolean): string {
  const { file, fields, route } = fn
  const { entrypoint, cmd } = fields
  const runtime = oneLine(file, 'runtime', fields.runtime)
  const [, language = '', tag = ''] = /^([a-z]*):?(.*)$/.exec(runtime) ?? []
  const isIron = route?.dialect === 'iron'
  const hasStockImage = isIron ? language !== '' : /^(go|java|node|python|ruby)$/.test(language)
  if (!(entrypoint || cmd) || !(hasStockImage || fields.run_image)) {
    throw new CliError('usage', 'no image can be built from this file alone', {
      hint: 'add a Dockerfile, or set build_image, run_image and entrypoint, or set image',
    })
  }
  const stock = stockImages(language, tag, isIron)
  const builder = oneLine(file, 'build_image', fields.build_image) || stock.builder
  const runner = oneLine(file, 'run_image', fields.run_image) || stock.runner
  const step = steps.find(one => one.language === language && has(one.file))
  const copy = ['WORKDIR /function', 'COPY . .']
  const built = language === 'python' ? ['/function', '/python'] : ['/function']
  const lines =
    step === undefined
      ? [`FROM ${runner}`, ...copy]
      : [
          `FROM ${builder} AS build`,
          ...copy,
          `RUN ${step.run}`,
          `FROM ${runner}`,
          'WORKDIR /function',
          ...built.map(dir => `COPY --from=build ${dir} ${dir}`),
        ]
  const words = (line: string) => JSON.stringify(line.trim().split(/\s+/))
  if (step?.env) lines.push(`ENV ${step.env}`)
  if (entrypoint) lines.push(`ENTRYPOINT ${words(entrypoint)}`)
  if (cmd) lines.push(`CMD ${words(cmd)}`)
  return `${lines.join('\n')}\n`
}
