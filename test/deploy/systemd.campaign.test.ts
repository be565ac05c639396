import * as assert from 'uvu/assert'
import { requiring } from '../support/requirements.ts'
import { suite } from '../support/suite.ts'
import { recipe, shell, untilOutput } from './shell.ts'

const test = suite('the unit, on systemd')

/** The commands run as root, the package is in /opt, and the log is not followed. */
const PROFILE = 'cd /tmp; PATH=$PATH:/usr/local/bin; sudo() { "$@"; }; npm() { echo /opt; }; journalctl() { :; }'
const env = { EPAXOS_URL: 'http://10.0.0.1:7000', EPAXOS_SECRET_FILE: '/etc/epaxos/secret' }

const run = (script: string) =>
  shell(`${PROFILE}\n${script}`, { env }, ['nsenter', '--all', '--target', `${process.env.TEST_SYSTEMD_PID}`])
const serves = (flags = '') => untilOutput(() => run(`epaxos get greeting ${flags}`), /^hello$/)

requiring(test, 'TEST_SYSTEMD_PID')(
  'a replica keeps a write through a kill, a migration and a move to TLS',
  async () => {
    await run(recipe('deploy', 'unit'))
    await run("ip address add 10.0.0.1/32 dev lo; sed -i 's/,10.0.0.2.*//' /etc/epaxos/replica.env")
    await run(recipe('deploy', 'enable'))
    await untilOutput(() => run('epaxos put greeting hello'), /^/)
    await run('systemctl kill --signal KILL --kill-whom main epaxos')
    await serves()

    await run('epaxos backup upgrade.backup --final; systemctl stop epaxos')
    assert.is(await run('systemctl show epaxos --property Result --value'), 'success')
    await run(`${recipe('deploy', 'migrate').replace('--replicas 3', '--replicas 1')}systemctl start epaxos`)
    await serves()

    await run(`epaxos certs certs 10.0.0.1\n${recipe('deploy', 'tls')}`)
    await serves('--url https://10.0.0.1:7000 --tls-ca certs/ca.crt')
  },
)

test.run()
