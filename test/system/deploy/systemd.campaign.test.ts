import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { recipe, shell, untilOutput } from './shell.ts'

const test = suite('the unit, on systemd')

/** The commands run as root, the package is in /opt, and the log is not followed. */
const PROFILE = `cd /tmp; PATH=$PATH:/usr/local/bin; export EPAXOS_TLS_CA=certs/ca.crt
  sudo() { "$@"; }; npm() { echo /opt; }; journalctl() { :; }`
const env = { EPAXOS_URL: 'https://10.0.0.1:7000', EPAXOS_SECRET_FILE: '/etc/epaxos/secret' }
const ENV_FILE = '/etc/epaxos/replica.env'

const run = (script: string) =>
  shell(`${PROFILE}\n${script}`, { env }, ['nsenter', '--all', '--target', `${process.env.TEST_SYSTEMD_PID}`])
const WITHOUT_TLS = 'env -u EPAXOS_TLS_CA EPAXOS_URL=http://10.0.0.1:7000'
const serves = (prefix = '') => untilOutput(() => run(`${prefix} epaxos get greeting`), /^hello$/)

requiring(test, 'TEST_SYSTEMD_PID')(
  'a new replica has TLS, keeps a write through a kill and a migration, and the unit also runs without TLS',
  async () => {
    await run(`epaxos certs certs 10.0.0.1\n${recipe('deploy', 'unit')}`)
    await run(`ip address add 10.0.0.1/32 dev lo; sed -i 's/,10.0.0.2.*//' ${ENV_FILE}`)
    await run(recipe('deploy', 'enable'))
    await untilOutput(() => run('epaxos put greeting hello'), /^/)
    await run('systemctl kill --signal KILL --kill-whom main epaxos')
    await serves()

    await run('epaxos backup upgrade.backup --final; systemctl stop epaxos')
    assert.is(await run('systemctl show epaxos --property Result --value'), 'success')
    await run(`${recipe('deploy', 'migrate').replace('--replicas 3', '--replicas 1')}systemctl start epaxos`)
    await serves()

    // A cluster without TLS has no certificate, and its replica.env has no TLS settings.
    const restart = 'systemctl restart epaxos'
    await run(`rm /etc/epaxos/{ca.crt,tls.*}; sed -i 's/^EPAXOS_TLS_.*/EPAXOS_TLS=false/' ${ENV_FILE}; ${restart}`)
    await serves(WITHOUT_TLS)
    await run(`sed -i /EPAXOS_TLS/d ${ENV_FILE}; ${restart}`)
    await serves(WITHOUT_TLS)
  },
)

test.run()
