// The conformance program of IBM/sarama: see ../README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

const filler = "a text that is the same in every record and therefore compresses well, "

func main() {
	Run(map[string]Scenario{
		"compression-none":             compression(sarama.CompressionNone),
		"compression-gzip":             compression(sarama.CompressionGZIP),
		"compression-snappy":           compression(sarama.CompressionSnappy),
		"compression-lz4":              compression(sarama.CompressionLZ4),
		"compression-zstd":             compression(sarama.CompressionZSTD),
		"keyed":                        keyed,
		"round-robin":                  roundRobin,
		"headers":                      headers,
		"large-messages":               largeMessages,
		"idempotent":                   idempotent,
		"transactions":                 transactions,
		"rebalance":                    rebalance,
		"seek-pause-offsets-for-times": seekPauseOffsetsForTimes,
		"commit-and-resume":            commitAndResume,
		"admin":                        admin,
		"gaps":                         ReadAcrossGaps(readGapTopic),
		"leader-killed":                leaderKilled,
		"rolling-restart":              RollingRestart(sendNumbers, readNumbers, describeGroups),
		"topic-recreated":              topicRecreated,
		"group-protocol-classic":       groupProtocolClassic,
		"sasl-scram":                   access.Scram,
		"sasl-oauthbearer":             access.Oauthbearer,
		"refused-topic":                access.RefusedTopic,
		"refused-group":                access.RefusedGroup,
	}, 80*time.Second)
}

// newConfig has the client's defaults, but for acks=all and what the program has to see.
func newConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Consumer.Return.Errors = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

// idempotence has the client's own conditions.
func idempotence(config *sarama.Config) *sarama.Config {
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1
	return config
}

// manual puts a record into the partition that it names.
func manual(config *sarama.Config) *sarama.Config {
	config.Producer.Partitioner = sarama.NewManualPartitioner
	return config
}

// create makes a topic of three replicas and returns its name.
func create(env *Env, suffix string, partitions int32, settings ...string) (string, error) {
	admin, err := sarama.NewClusterAdmin(env.Bootstrap, newConfig())
	if err != nil {
		return "", err
	}
	defer admin.Close()
	entries := map[string]*string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		entries[key] = &value
	}
	name := env.Name(suffix)
	detail := &sarama.TopicDetail{NumPartitions: partitions, ReplicationFactor: 3, ConfigEntries: entries}
	if err := admin.CreateTopic(name, detail, false); err != nil {
		return "", fmt.Errorf("create %s: %w", name, err)
	}
	return name, nil
}

// numbered is the record with this number; its value begins with it. The partition counts only with
// the manual partitioner.
func numbered(topic string, number int) *sarama.ProducerMessage {
	value := fmt.Sprintf("%d %s", number, strings.Repeat(filler, 14))
	return &sarama.ProducerMessage{Topic: topic, Partition: int32(number % 3), Value: sarama.StringEncoder(value)}
}

func numberIn(value []byte) (int, error) {
	text, _, found := strings.Cut(string(value), " ")
	if !found {
		return 0, fmt.Errorf("read a record that nobody wrote: %q", value)
	}
	return strconv.Atoi(text)
}

// produce sends records numbered from first to below end and waits for all of them.
func produce(producer sarama.SyncProducer, ledger *Ledger, topic string, first, end int) error {
	messages := make([]*sarama.ProducerMessage, 0, end-first)
	for number := first; number < end; number++ {
		messages = append(messages, numbered(topic, number))
	}
	if err := producer.SendMessages(messages); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	for i, message := range messages {
		ledger.Acknowledged(first+i, message.Partition, message.Offset)
	}
	return nil
}

// write is produce with a producer of its own.
func write(env *Env, config *sarama.Config, ledger *Ledger, topic string, count int) error {
	producer, err := sarama.NewSyncProducer(env.Bootstrap, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	return produce(producer, ledger, topic, 0, count)
}

// readers read all partitions of a topic without a group, each in the background, until closed. The
// client stops reading a partition whose offset is out of range; they begin it again at its start.
type readers struct {
	consumer sarama.Consumer
	closing  chan struct{}
	done     sync.WaitGroup
	failed   chan error
}

func readPartitions(env *Env, config *sarama.Config, topic string, each func(*sarama.ConsumerMessage) error) (*readers, error) {
	consumer, err := sarama.NewConsumer(env.Bootstrap, config)
	if err != nil {
		return nil, err
	}
	partitions, err := consumer.Partitions(topic)
	if err != nil {
		_ = consumer.Close()
		return nil, err
	}
	r := &readers{consumer: consumer, closing: make(chan struct{}), failed: make(chan error, 1)}
	var mutex sync.Mutex
	for _, partition := range partitions {
		r.done.Go(func() {
			for r.readOne(topic, partition, func(message *sarama.ConsumerMessage) error {
				mutex.Lock()
				defer mutex.Unlock()
				return each(message)
			}) {
			}
		})
	}
	return r, nil
}

// readOne reads a partition from its start until the client stops; true: begin again.
func (r *readers) readOne(topic string, partition int32, each func(*sarama.ConsumerMessage) error) bool {
	one, err := r.consumer.ConsumePartition(topic, partition, sarama.OffsetOldest)
	if err != nil {
		r.fail(err)
		return false
	}
	defer one.Close()
	again := false
	for {
		select {
		case <-r.closing:
			return false
		case message, open := <-one.Messages():
			if !open {
				return again
			}
			if err := each(message); err != nil {
				r.fail(err)
			}
		case problem, open := <-one.Errors():
			if open && errors.Is(problem, sarama.ErrOffsetOutOfRange) {
				again = true
			} else if open {
				r.fail(problem)
			}
		}
	}
}

func (r *readers) fail(err error) {
	select {
	case r.failed <- err:
	default:
	}
}

func (r *readers) close() {
	close(r.closing)
	r.done.Wait()
	_ = r.consumer.Close()
}

func (r *readers) wait(ctx context.Context, limit time.Duration, condition func() error) error {
	return Wait(ctx, limit, func() error {
		select {
		case err := <-r.failed:
			return err
		default:
			return condition()
		}
	})
}

func into(ledger *Ledger) func(*sarama.ConsumerMessage) error {
	return func(message *sarama.ConsumerMessage) error {
		number, err := numberIn(message.Value)
		if err == nil {
			ledger.Read(number, message.Partition, message.Offset)
		}
		return err
	}
}

func allRead(ledger *Ledger) func() error {
	return func() error {
		if missing := ledger.Missing(); missing > 0 {
			return fmt.Errorf("%d acknowledged records were not read", missing)
		}
		return nil
	}
}

// readBack reads a whole topic, and a second longer for what is too much.
func readBack(ctx context.Context, env *Env, config *sarama.Config, ledger *Ledger, topic string, each func(*sarama.ConsumerMessage) error) error {
	note := into(ledger)
	r, err := readPartitions(env, config, topic, func(message *sarama.ConsumerMessage) error {
		if each != nil {
			if err := each(message); err != nil {
				return err
			}
		}
		return note(message)
	})
	if err != nil {
		return err
	}
	defer r.close()
	if err := r.wait(ctx, 30*time.Second, allRead(ledger)); err != nil {
		return err
	}
	time.Sleep(time.Second)
	return nil
}

func readGapTopic(ctx context.Context, env *Env, ledger *Ledger, topic string) error {
	return readBack(ctx, env, newConfig(), ledger, topic, nil)
}
