// Tests the unmodified official Go driver. Arguments: ENDPOINT COLLECTION.
// Prints the name of each group of checks that passes.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"reflect"
	"time"

	"github.com/fauna/fauna-go/v3"
)

type item struct {
	Code string   `fauna:"code"`
	Kind string   `fauna:"kind"`
	Rank int      `fauna:"rank"`
	Raw  []byte   `fauna:"raw"`
	Tags []string `fauna:"tags"`
}

type driver struct {
	client *fauna.Client
	items  fauna.Module
}

func (d driver) query(text string, values map[string]any) (any, error) {
	all := map[string]any{"items": d.items}
	for name, value := range values {
		all[name] = value
	}
	query, err := fauna.FQL(text, all)
	if err != nil {
		log.Panic(err)
	}
	response, err := d.client.Query(query)
	if err != nil {
		return nil, err
	}
	return response.Data, nil
}

func (d driver) must(text string, values map[string]any) any {
	data, err := d.query(text, values)
	if err != nil {
		log.Panicf("%s: %v", text, err)
	}
	return data
}

func equal(wanted, found any) {
	if !reflect.DeepEqual(wanted, found) {
		log.Panicf("wanted %#v, found %#v", wanted, found)
	}
}

func documents(d driver) {
	d.must(`Collection.create({
		name: ${name},
		indexes: { byKind: { terms: [{ field: "kind" }], values: [{ field: "rank" }] } },
		constraints: [{ unique: ["code"] }],
	})`, map[string]any{"name": d.items.Name})
	first := item{Code: "x", Kind: "a", Rank: 3, Raw: []byte("raw"), Tags: []string{"new"}}
	created := d.must("${items}.create(${it})", map[string]any{"it": first}).(*fauna.Document)
	byID := map[string]any{"id": created.ID}
	equal("x", d.must("${items}.byId(${id})!.code", byID))
	equal(int64(4), d.must("${items}.byId(${id})!.update({ rank: 4 }).rank", byID))
	equal("a", d.must("${it}.kind", map[string]any{"it": fauna.Ref{ID: created.ID, Coll: created.Coll}}))
	_, err := d.query(`${items}.create({ code: "x" })`, nil)
	var runtimeErr *fauna.ErrQueryRuntime
	if !errors.As(err, &runtimeErr) || len(runtimeErr.ConstraintFailures) != 1 {
		log.Panic(err)
	}
	deleted := d.must("${items}.byId(${id})!.delete()", byID).(*fauna.NullDocument)
	equal(created.ID, deleted.Ref.ID)
}

func sets(d driver) {
	rows := make([]item, 25)
	for n := range rows {
		rows[n] = item{Code: fmt.Sprint("c", n), Kind: "b", Rank: 25 - n}
	}
	d.must("${rows}.forEach(row => ${items}.create(row))", map[string]any{"rows": rows})
	query, err := fauna.FQL(`${items}.byKind("b").pageSize(10)`, map[string]any{"items": d.items})
	if err != nil {
		log.Panic(err)
	}
	ranks := []int{}
	for pages := d.client.Paginate(query); pages.HasNext(); {
		page, err := pages.Next()
		if err != nil {
			log.Panic(err)
		}
		var found []item
		if err := page.Unmarshal(&found); err != nil {
			log.Panic(err)
		}
		for _, each := range found {
			ranks = append(ranks, each.Rank)
		}
	}
	equal(25, len(ranks))
	equal([]int{1, 2, 25}, []int{ranks[0], ranks[1], ranks[24]})
}

func language(d driver) {
	equal(int64(1)<<53+2, d.must("${n} + 1", map[string]any{"n": int64(1)<<53 + 1}))
	day := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	later := d.must(`${day}.add(1, "day")`, map[string]any{"day": day}).(*time.Time)
	equal(day.AddDate(0, 0, 1), *later)
	_, err := d.query(`abort({ why: "not today" })`, nil)
	var aborted *fauna.ErrAbort
	if !errors.As(err, &aborted) {
		log.Panic(err)
	}
	equal(map[string]any{"why": "not today"}, aborted.Abort)
	_, err = d.query("1 +", nil)
	var checkErr *fauna.ErrQueryCheck
	if !errors.As(err, &checkErr) {
		log.Panic(err)
	}
}

func events(d driver) {
	source := d.must("${items}.all().eventSource()", nil).(fauna.EventSource)
	stream, err := d.client.Stream(source)
	if err != nil {
		log.Panic(err)
	}
	defer stream.Close()
	d.must(`${items}.create({ code: "one" }); ${items}.create({ code: "two" })`, nil)
	found := []string{}
	for range 3 {
		var event fauna.Event
		if err := stream.Next(&event); err != nil {
			log.Panic(err)
		}
		found = append(found, string(event.Type))
	}
	equal([]string{"status", "add", "add"}, found)
	feed, err := d.client.Feed(source)
	if err != nil {
		log.Panic(err)
	}
	var page fauna.FeedPage
	if err := feed.Next(&page); err != nil {
		log.Panic(err)
	}
	equal(2, len(page.Events))
}

func main() {
	client := fauna.NewClient(os.Getenv("FAUNA_SECRET"), fauna.DefaultTimeouts(), fauna.URL(os.Args[1]))
	d := driver{client, fauna.Module{Name: os.Args[2]}}
	for _, part := range []struct {
		name string
		run  func(driver)
	}{{"documents", documents}, {"sets", sets}, {"language", language}, {"events", events}} {
		part.run(d)
		fmt.Println(part.name)
	}
}
