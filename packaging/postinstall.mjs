/** Changes the link of a global or local installation, so that even its first use is fnd.sh. */
import { join } from 'node:path'
import { relink } from './relink.mjs'

const prefix = process.env.npm_config_global_prefix
if (prefix) relink(join(prefix, 'bin/fnd'))
relink(join(process.cwd(), '../.bin/fnd'))
