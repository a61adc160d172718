import { Consumer } from '@platformatic/kafka'

import { base, produce, producerOf, withAdmin } from './client.mjs'
import { keepWorking, numberOf, report } from './program.mjs'

// If a broker leaves the metadata during a call, the client can throw outside the call's promise, which
// then never settles. Such an exception fails all running calls, as the end of the process would.
const running = new Set()

function unlessThrown(work) {
  return new Promise((resolve, reject) => {
    running.add(reject)
    work.then(resolve, reject).finally(() => running.delete(reject))
  })
}

async function readAll(consumer, topic) {
  const options = { topics: [topic], mode: 'committed', fallbackMode: 'earliest', autocommit: 1000 }
  for await (const { value } of await consumer.consume(options)) report('read', numberOf(value))
}

export async function rollingRestart(env) {
  for (const event of ['uncaughtException', 'unhandledRejection']) {
    process.removeAllListeners(event).on(event, (error) => running.forEach((reject) => reject(error)))
  }
  const topic = env.name('group')
  const producer = producerOf(env)
  // Only its own group: the client crashes on other clients' assignments without user data.
  const describe = async (admin) => (await admin.listGroups()).has(topic) && admin.describeGroups({ groups: [topic] })
  return keepWorking({
    send: (number) => unlessThrown(produce(producer, null, topic, number, number + 1)),
    async read() {
      const timeouts = { sessionTimeout: 10_000, rebalanceTimeout: 10_000 } // a failed member may not leave
      const consumer = new Consumer({ ...base(env), ...timeouts, groupId: topic, maxWaitTime: 200 })
      consumer.on('error', (error) => report('error consumer:', error))
      await unlessThrown(readAll(consumer, topic)).finally(() => void consumer.close(true).catch(() => {}))
    },
    describe: () => unlessThrown(withAdmin(env, describe))
  })
}
