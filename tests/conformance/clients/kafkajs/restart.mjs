import { consumerOf, produce, producerOf, withAdmin } from './client.mjs'
import { check, keepWorking, numberOf, report } from './program.mjs'

export async function rollingRestart(env) {
  const topic = env.name('group')
  const producer = await producerOf(env)
  return keepWorking({
    send: (number) => produce(producer, null, topic, number, number + 1),
    async read() {
      const consumer = await consumerOf(env, topic, ({ value }) => report('read', numberOf(value)), { group: 'group' })
      await new Promise((_, reject) =>
        consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error))
      )
    },
    describe: () =>
      withAdmin(env, async (admin) => {
        const { groups } = await admin.listGroups()
        const described = await admin.describeGroups(groups.map(({ groupId }) => groupId))
        described.groups.forEach(({ errorCode }) => check(!errorCode, 'a group has an error', errorCode))
      })
  })
}
