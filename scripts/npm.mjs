import { dirname, join } from 'node:path'

const { npm_execpath: script = join(dirname(process.execPath), 'node_modules/npm/bin/npm-cli.js') } = process.env

/** The start of a command line that runs npm. On Windows, `npm` is a batch file, which only a shell can start. */
export const NPM = process.platform === 'win32' ? [process.execPath, script] : ['npm']
