package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type customer struct {
	Name string `avro:"name" json:"name"`
}

type order struct {
	ID       int      `avro:"id" json:"id"`
	Customer customer `avro:"customer" json:"customer"`
	Note     string   `avro:"note" json:"note,omitempty"`
}

// format has the schemas of one format. In order, %s stands for the type of the id and for the note.
type format struct {
	kind                       sr.SchemaType
	reference, customer, order string
	number, note               string
	// codec prepares a Serde for the texts that the registry returns.
	codec func(ctx context.Context, customer, order string) ([]sr.EncodingOpt, error)
}

var avroFormat = format{
	kind:      sr.TypeAvro,
	reference: "shop.Customer",
	customer:  `{"type":"record","name":"shop.Customer","fields":[{"name":"name","type":"string"}]}`,
	order: `{"type":"record","name":"shop.Order","fields":[
		{"name":"id","type":"%s"},{"name":"customer","type":"shop.Customer"}%s]}`,
	number: "int",
	note:   `,{"name":"note","type":"string","default":""}`,
	codec: func(_ context.Context, customer, order string) ([]sr.EncodingOpt, error) {
		names := &avro.SchemaCache{}
		if _, err := avro.ParseWithCache(customer, "", names); err != nil {
			return nil, err
		}
		schema, err := avro.ParseWithCache(order, "", names)
		return []sr.EncodingOpt{
			sr.EncodeFn(func(value any) ([]byte, error) { return avro.Marshal(schema, value) }),
			sr.DecodeFn(func(data []byte, value any) error { return avro.Unmarshal(schema, data, value) }),
		}, err
	},
}

var jsonFormat = format{
	kind:      sr.TypeJSON,
	reference: "customer.json",
	customer:  `{"type":"object","properties":{"name":{"type":"string"}}}`,
	order: `{"type":"object","additionalProperties":false,"properties":{
		"id":{"type":"%s"},"customer":{"$ref":"customer.json"}%s}}`,
	number: "integer",
	note:   `,"note":{"type":"string"}`,
	codec: func(context.Context, string, string) ([]sr.EncodingOpt, error) {
		return []sr.EncodingOpt{sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal)}, nil
	},
}

var protobufFormat = format{
	kind:      sr.TypeProtobuf,
	reference: "customer.proto",
	customer:  `syntax = "proto3"; package shop; message Customer { string name = 1; }`,
	order: `syntax = "proto3"; package shop; import "customer.proto"; message Other {}
		message Order { %s id = 1; Customer customer = 2; %s }`,
	number: "int32",
	note:   "string note = 3;",
	codec:  protobufCodec,
}

func protobufCodec(ctx context.Context, customer, order string) ([]sr.EncodingOpt, error) {
	texts := map[string]string{"customer.proto": customer, "order.proto": order}
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)}
	files, err := (&protocompile.Compiler{Resolver: resolver}).Compile(ctx, "order.proto")
	if err != nil {
		return nil, err
	}
	descriptor := files[0].Messages().ByName("Order")
	encode := func(value any) ([]byte, error) {
		message := dynamicpb.NewMessage(descriptor)
		text, _ := json.Marshal(value)
		if err := protojson.Unmarshal(text, message); err != nil {
			return nil, err
		}
		return proto.Marshal(message)
	}
	decode := func(data []byte, value any) error {
		message := dynamicpb.NewMessage(descriptor)
		if err := proto.Unmarshal(data, message); err != nil {
			return err
		}
		return json.Unmarshal([]byte(protojson.Format(message)), value)
	}
	return []sr.EncodingOpt{sr.EncodeFn(encode), sr.DecodeFn(decode), sr.Index(descriptor.Index())}, nil
}

// serdeOf knows only what the registry returns for the id.
func (f format) serdeOf(ctx context.Context, registry *sr.Client, id int) (*sr.Serde, error) {
	schema, err := registry.SchemaByID(ctx, id)
	if err != nil {
		return nil, err
	}
	if schema.Type != f.kind || len(schema.References) != 1 {
		return nil, fmt.Errorf("schema %d has changed: %+v", id, schema)
	}
	referenced, err := registry.SchemaByVersion(ctx, schema.References[0].Subject, schema.References[0].Version)
	if err != nil {
		return nil, err
	}
	options, err := f.codec(ctx, referenced.Schema.Schema, schema.Schema)
	if err != nil {
		return nil, err
	}
	serde := sr.NewSerde()
	serde.Register(id, order{}, options...)
	return serde, nil
}

// register returns the ids of two versions, each registered through another broker.
func (f format) register(ctx context.Context, env *Env, registries []*sr.Client, subject string) ([]int, error) {
	referenced, err := registries[0].CreateSchema(ctx, env.Name("customer"), sr.Schema{Schema: f.customer, Type: f.kind})
	if err != nil {
		return nil, err
	}
	version := func(idType, note string) sr.Schema {
		reference := sr.SchemaReference{Name: f.reference, Subject: referenced.Subject, Version: referenced.Version}
		return sr.Schema{Schema: fmt.Sprintf(f.order, idType, note), Type: f.kind, References: []sr.SchemaReference{reference}}
	}
	var ids []int
	for index, note := range []string{"", f.note} {
		created, err := registries[index].CreateSchema(ctx, subject, version(f.number, note))
		if err != nil {
			return nil, err
		}
		if created.Version != index+1 {
			return nil, fmt.Errorf("expected version %d, found %d", index+1, created.Version)
		}
		ids = append(ids, created.ID)
	}
	var refusal *sr.ResponseError
	_, err = registries[0].CreateSchema(ctx, subject, version("string", f.note))
	if !errors.As(err, &refusal) || refusal.StatusCode != 409 {
		return nil, fmt.Errorf("an incompatible version was not refused with 409: %v", err)
	}
	return ids, nil
}

func orderOf(number int) order {
	return order{ID: number, Customer: customer{"Zoë"}, Note: []string{"", "fragile"}[number%2]}
}

func (f format) scenario(ctx context.Context, env *Env) (string, Numbers, error) {
	const count = 100
	var registries []*sr.Client
	for url := range strings.SplitSeq(os.Getenv("SCHEMA_REGISTRY_URLS"), ",") {
		registry, err := sr.NewClient(sr.URLs(url))
		if err != nil {
			return "", nil, err
		}
		registries = append(registries, registry)
	}
	topic, err := create(ctx, env, "orders", 1)
	if err != nil {
		return "", nil, err
	}
	ids, err := f.register(ctx, env, registries, topic+"-value")
	if err != nil {
		return "", nil, err
	}
	client, err := newClient(env, fromStart(topic)...)
	if err != nil {
		return "", nil, err
	}
	defer client.Close()
	writers, readers := map[int]*sr.Serde{}, map[int]*sr.Serde{}
	for _, id := range ids {
		if writers[id], err = f.serdeOf(ctx, registries[0], id); err != nil {
			return "", nil, err
		}
		if readers[id], err = f.serdeOf(ctx, registries[2], id); err != nil {
			return "", nil, err
		}
	}
	for number := range count {
		value, err := writers[ids[number%2]].Encode(orderOf(number))
		if err == nil {
			err = client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr()
		}
		if err != nil {
			return "", nil, err
		}
	}
	for number := 0; number < count; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return "", nil, err
		}
		for _, record := range fetches.Records() {
			var read order
			if err := readers[ids[number%2]].Decode(record.Value, &read); err != nil || read != orderOf(number) {
				return "", nil, fmt.Errorf("record %d is %+v: %v", number, read, err)
			}
			number++
		}
	}
	return "two versions with a reference were written and read", Numbers{"messages": count}, nil
}
