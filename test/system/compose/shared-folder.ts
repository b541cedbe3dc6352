/** A Compose project in which a job and two services mount the same folder. */
import { MountingStack, shellService } from './mounting-stack.ts'

/** Like a program that loads its code once, it notes what the page was when it started. */
export function loadingService(more = {}) {
  const start =
    'cat /site/page > /tmp/loaded; cat /proc/sys/kernel/random/uuid > /tmp/started; ' +
    '! grep -q broken /site/page && exec httpd -f -p 8080 -h /www'
  return shellService(['./site:/site', 'data:/data'], { command: ['sh', '-c', start], ...more })
}

/** The job copies the page, waits while `/data/slow` exists, and fails if `/data/busy` does. */
const migration =
  'cp /site/page /data/seen; while [ -e /data/slow ]; do sleep 0.1; done; [ ! -e /data/busy ]'

export const sharingServices = {
  job: {
    ...shellService(['./site:/site', 'data:/data']),
    ports: [],
    command: ['sh', '-c', migration],
  },
  web: loadingService({ depends_on: { job: { condition: 'service_completed_successfully' } } }),
  worker: loadingService({ depends_on: { job: { condition: 'service_completed_successfully' } } }),
}

export class SharedFolderStack extends MountingStack {
  /** Deploys the services with this text as the page. Returns the messages. */
  release(page: string, options: Parameters<MountingStack['deploy']>[1] = {}, services = {}) {
    this.write({ 'site/page': page })
    const top = { volumes: { data: null } }
    return this.deploy({ ...sharingServices, ...services }, { top, ...options })
  }

  /** The page in the folder, and then what each service has loaded. */
  async pages(): Promise<string> {
    const loaded = ['web', 'worker'].map(name => this.sh(name, 'cat /tmp/loaded'))
    return [await this.sh('web', 'cat /site/page'), ...(await Promise.all(loaded))].join(' ')
  }

  /** Changes when the service restarts. */
  startOf(service: string): Promise<string> {
    return this.sh(service, 'cat /tmp/started')
  }
}
