#!/usr/bin/env bash
# Expected: A requeued RabbitMQ message stays in its queue until it is consumed, especially in a replicated quorum
#   queue.
# Actual: Since RabbitMQ 4, a quorum queue without a dead letter exchange drops a message at its 21st requeue. Neither
#   the producer nor the consumer is notified. A classic queue keeps the message.
# Versions: RabbitMQ 4.2.5 and amqplib 2.4.4.
# Impact: Consumers that requeue while a database is down lose all messages of that period: 20 retries take a second.
# Workaround: Set a dead letter exchange or `x-delivery-limit`, and back off before requeueing.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund amqplib@2.4.4
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./rabbitmq --channel conda-forge rabbitmq-server=4.2.5 >install.log
PATH=$PWD/rabbitmq/bin:$PATH
export HOME=$PWD ERL_EPMD_PORT=26523 RABBITMQ_NODENAME=rabbit@localhost RABBITMQ_DIST_PORT=26524
export RABBITMQ_NODE_IP_ADDRESS=127.0.0.1 RABBITMQ_NODE_PORT=26522 RABBITMQ_MNESIA_BASE=$PWD/data
export RABBITMQ_LOG_BASE=$PWD/log RABBITMQ_ENABLED_PLUGINS_FILE=$PWD/plugins
echo '[].' >plugins
# This is Erlang's port mapper. The server would otherwise start one that outlives the script.
epmd -address 127.0.0.1 &
rabbitmq/lib/rabbitmq/sbin/rabbitmq-server >server.log 2>&1 &
until (: >/dev/tcp/127.0.0.1/26522) 2>/dev/null; do sleep 0.2; done
cat >try.cjs <<'JS'
const { connect } = require('amqplib')
const { setTimeout: pause } = require('node:timers/promises')

async function main() {
  const connection = await connect('amqp://127.0.0.1:26522')
  const channel = await connection.createConfirmChannel()

  /** A consumer requeues an order at every delivery, for two seconds. */
  const tried = async (type) => {
    await channel.assertQueue(type, { arguments: { 'x-queue-type': type } })
    channel.sendToQueue(type, Buffer.from('order 4711'), { persistent: true })
    await channel.waitForConfirms()
    let tries = 0
    const { consumerTag } = await channel.consume(type, async (message) => {
      tries++
      await pause(10)
      channel.nack(message)
    })
    await pause(2000)
    await channel.cancel(consumerTag)
    await pause(200)
    return { tries, left: (await channel.checkQueue(type)).messageCount }
  }

  const seen = { classic: await tried('classic'), quorum: await tried('quorum') }
  console.log(`RabbitMQ ${connection.connection.serverProperties.version}, an order that is given back:`, seen)
  await connection.close()
  process.exitCode = seen.classic.left === 1 && seen.quorum.left === 0 && seen.quorum.tries === 21 ? 0 : 1
}
main()
JS
node try.cjs
