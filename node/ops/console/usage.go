package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// monthLayout is that of the parameter "month".
const monthLayout = "2006-01"

// usageRow is the usage of a function or an app in one month.
type usageRow struct {
	App, Function   string
	Calls, Traffic  uint64
	GBSeconds, Cost float64
}

// usageData is what the page of the usage shows.
type usageData struct {
	Report part[wire.UsageReport]
	Apps   part[[]wire.App]
	// Functions is a page of them, and Totals has a row for each app.
	Functions, Totals []*usageRow
	Pager             pager
	// The prices default to AWS Lambda's for x86 in us-east-1.
	PerGBSecond, PerMillion string
	// Earlier and Later are the adjacent months. Later is empty in the present one.
	Earlier, Later string
}

// sum adds up the hours of the rows that have the same key, and returns the costliest first.
func (d *usageData) sum(key func(wire.UsageRow) usageRow) []*usageRow {
	perGBSecond, _ := strconv.ParseFloat(d.PerGBSecond, 64) // the form accepts only numbers
	perMillion, _ := strconv.ParseFloat(d.PerMillion, 64)
	sums := map[usageRow]*usageRow{}
	for _, hour := range d.Report.V.Rows {
		k := key(hour)
		if sums[k] == nil {
			sums[k] = &usageRow{App: k.App, Function: k.Function}
		}
		sum := sums[k]
		sum.Calls += hour.Invocations
		sum.Traffic += hour.NetworkBytesIn + hour.NetworkBytesOut
		sum.GBSeconds += float64(hour.MemoryMiBMS) / 1024 / 1000
		sum.Cost = sum.GBSeconds*perGBSecond + float64(sum.Calls)*perMillion/1e6
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *usageRow) int {
		return cmp.Or(cmp.Compare(b.Cost, a.Cost), cmp.Compare(a.App, b.App), cmp.Compare(a.Function, b.Function))
	})
}

func usage(r *request) (*page, error) {
	present := r.now.UTC().Format(monthLayout)
	month, err := time.Parse(monthLayout, cmp.Or(r.params.Get("month"), present))
	if err != nil {
		return nil, fmt.Errorf("%w: name a month such as %s", client.ErrInvalid, present)
	}
	q := wire.UsageQuery{Since: month, Until: month.AddDate(0, 1, 0)}
	d := &usageData{
		PerGBSecond: cmp.Or(r.params.Get("gb-second"), "0.0000166667"), PerMillion: cmp.Or(r.params.Get("million"), "0.20"),
		Earlier: month.AddDate(0, -1, 0).Format(monthLayout),
	}
	if !q.Until.After(r.now) {
		d.Later = q.Until.Format(monthLayout)
	}
	load(r, &d.Report, func(ctx context.Context) (wire.UsageReport, error) { return value(r.api.Usage(ctx, q)) })
	load(r, &d.Apps, r.api.Apps)
	r.loading.Wait()
	d.Totals = d.sum(func(h wire.UsageRow) usageRow { return usageRow{App: h.App} })
	d.Functions, d.Pager = pageOf(r.params, d.sum(func(h wire.UsageRow) usageRow { return usageRow{App: h.App, Function: h.Function} }))
	var total usageRow
	for _, app := range d.Totals {
		total.Calls += app.Calls
		total.Cost += app.Cost
	}
	p := &page{template: "usage", Section: "Usage", Title: "Usage", Data: d}
	p.Command = covey("app usage --all").flags("since", q.Since, "until", q.Until, "price-gb-second", d.PerGBSecond, "price-million", d.PerMillion)
	if d.Report.Err == nil {
		p.Title = fmt.Sprintf("%s in %s, worth %.2f at these prices.", plural(total.Calls, "call"), month.Format("January 2006"), total.Cost)
	}
	return p, nil
}
