import { Consumer } from '@platformatic/kafka'

import { base, produce, producerOf, withAdmin } from './client.mjs'
import { keepWorking, numberOf, report } from './program.mjs'

export async function rollingRestart(env) {
  const topic = env.name('group')
  const producer = producerOf(env)
  return keepWorking({
    send: (number) => produce(producer, null, topic, number, number + 1),
    async read() {
      const consumer = new Consumer({ ...base(env), groupId: topic, maxWaitTime: 200 })
      consumer.on('error', (error) => report('error consumer:', error))
      try {
        const options = { topics: [topic], mode: 'committed', fallbackMode: 'earliest', autocommit: 1000 }
        for await (const { value } of await consumer.consume(options)) report('read', numberOf(value))
      } finally {
        await consumer.close(true).catch(() => {})
      }
    },
    describe: () =>
      withAdmin(env, async (admin) => {
        // Only its own group: the client crashes on other clients' assignments without user data.
        if ((await admin.listGroups()).has(topic)) await admin.describeGroups({ groups: [topic] })
      })
  })
}
