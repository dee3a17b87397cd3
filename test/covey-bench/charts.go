package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// chartHead opens a chart. It paints its own background, because a page's theme can differ from
// the one that the browser reports to an image.
const chartHead = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 880 %[1]d" width="880" height="%[1]d" role="img">
<title>%[2]s</title>
<style>
svg { --page: #fff; --ink: #1f2328; --soft: #59636e; --grid: #d8dee4; --line: #0969da; --tail: #54aeff; --limit: #cf222e }
@media (prefers-color-scheme: dark) {
  svg { --page: #0d1117; --ink: #f0f6fc; --soft: #9198a1; --grid: #30363d; --line: #79c0ff; --tail: #1f6feb; --limit: #ff7b72 }
}
text { font: 13px -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: var(--soft) }
.title { font-size: 20px } .name { font-size: 15px } .title, .name { font-weight: 600; fill: var(--ink) }
.good { font-weight: 600; fill: var(--line) }
.tick { font-size: 11px } .end { text-anchor: end } .middle { text-anchor: middle }
.grid { stroke: var(--grid) } .limit { stroke: var(--limit); stroke-dasharray: 4 4 }
.median { fill: none; stroke: var(--line); stroke-width: 2.5; stroke-linejoin: round; stroke-linecap: round }
.alone, .nginx, .workerd { stroke-width: 1.25 } .alone { stroke: var(--ink) } .nginx { stroke: #2da44e } .workerd { stroke: #e16f24 }
.tail { fill: var(--tail); opacity: .45 } .bar { fill: var(--line) }
</style>
<rect x=".5" y=".5" width="879" height="%[4]d" rx="8" class="grid" fill="var(--page)"/>
<text x="24" y="38" class="title">%[2]s</text>
<text x="24" y="60">%[3]s</text>
`

// canvas builds an SVG document.
type canvas struct{ strings.Builder }

func newCanvas(height int, title, subtitle string) *canvas {
	c := &canvas{}
	fmt.Fprintf(c, chartHead, height, title, subtitle, height-1)
	return c
}

func (c *canvas) text(x, y float64, class, text string) {
	fmt.Fprintf(c, "<text x=\"%.0f\" y=\"%.0f\" class=%q>%s</text>\n", x, y, class, text)
}

// shape draws a path, which is given as a format and its values.
func (c *canvas) shape(class, format string, values ...any) {
	fmt.Fprintf(c, "<path class=%q d=%q/>\n", class, fmt.Sprintf(format, values...))
}

func (c *canvas) finish() string { return c.String() + "</svg>\n" }

// lineClass returns the style of a host's line.
func lineClass(h host) string {
	return map[host]string{onCovey: "median", alone: "median alone", behindNginx: "median nginx", onWorkerd: "median workerd"}[h]
}

// spikeChart draws each app's latency over time, in panels with the same axes.
func spikeChart(rows []row) string {
	const panelWidth, panelHeight, top = 284, 192, 104
	c := newCanvas(top+panelHeight, "From zero to full load",
		"Median latency of calls that wait 100 ms. Covey starts without an instance, while the others are already running.")
	for i, h := range []host{onCovey, alone, behindNginx, onWorkerd} {
		c.shape(lineClass(h), "M%d 82h20", 25+i*120)
		c.text(float64(51+i*120), 86, "", string(h))
	}
	c.shape("tail", "M505 76h20v12h-20z")
	c.text(531, 86, "", "Covey's 99th percentile")
	c.shape("limit", "M700 82h20")
	c.text(726, 86, "", "limit of a good call")
	for i, a := range apps() {
		own := slices.DeleteFunc(slices.Clone(rows), func(x row) bool { return !strings.HasPrefix(x.Name, a.title) })
		c.spikePanel(float64(24+i*panelWidth), top, a.title, own)
	}
	return c.finish()
}

// spikePanel draws the rows of one app, of which Covey's is the first.
func (c *canvas) spikePanel(left, top float64, title string, rows []row) {
	const width, height, minMS, maxMS = 218.0, 104.0, 50, 10_000
	c.text(left, top+14, "name", title)
	c.text(left+42+width, top+32, "good end", percent(rows[0].Value)+" good on Covey")
	c.text(left, top+32, "", count(rows[0].Callers)+" calls/s")
	left = left + 42
	bottom := top + 50 + height
	y := func(ms float64) float64 {
		return bottom - height*math.Log(min(max(ms, minMS), maxMS)/minMS)/math.Log(maxMS/minMS)
	}
	for i, label := range []string{"100 ms", "1 s", "10 s"} {
		at := y(100 * math.Pow10(i))
		c.shape([]string{"grid", "limit", "grid"}[i], "M%.0f %.1fh%.0f", left, at, width)
		c.text(left-6, at+4, "tick end", label)
	}
	for second := 0.0; second <= spikeSeconds; second += 2 {
		c.text(left+width*second/spikeSeconds, bottom+15, "tick middle", fmt.Sprint(second, " s"))
	}
	for _, x := range rows {
		var medians, tails string
		for i, point := range x.Series {
			at := left + width*float64(i)/float64(len(x.Series)-1)
			medians += fmt.Sprintf(" %.1f,%.1f", at, y(point.P50))
			tails += fmt.Sprintf(" %.1f,%.1f", at, y(point.P99))
		}
		if x.host == onCovey {
			c.shape("tail", "M%.0f,%.0f%sV%.0fz", left, bottom, tails, bottom)
		}
		c.shape(lineClass(x.host), "M%s", medians)
	}
}

// pathsChart draws each path's throughput as a share of the baseline's.
func pathsChart(rows []row) string {
	const left, width, top, pitch = 230.0, 470.0, 84, 30
	rows = slices.DeleteFunc(slices.Clone(rows), func(x row) bool { return x.Callers != usualCallers || x.reference })
	c := newCanvas(top+len(rows)*pitch+36, "Warm calls, against a bare net/http server",
		fmt.Sprintf("Calls a second with %d callers, as a ratio to the bare server with the same transport.", usualCallers))
	scale := width
	for _, x := range rows {
		scale = min(scale, width/x.Ratio)
	}
	for i, x := range rows {
		y := float64(top + i*pitch)
		c.text(left-12, y+15, "end", x.Name)
		c.shape("bar", "M%.0f %.0fh%.1fv20H%.0fz", left, y, scale*x.Ratio, left)
		c.text(left+width+48, y+15, "name end", fmt.Sprintf("%.2f", x.Ratio))
		c.text(856, y+15, "end", count(int(x.Value))+" calls/s")
	}
	c.shape("limit", "M%.0f %dv%d", left+scale, top-6, len(rows)*pitch+2)
	c.text(left+scale, float64(top+len(rows)*pitch+14), "middle", "bare net/http")
	return c.finish()
}
