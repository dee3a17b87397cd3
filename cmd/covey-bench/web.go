package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// bareProxy returns the baseline for web apps. It keeps its connections and buffers, because
// net/http's defaults would make it easy to beat.
func bareProxy(backend string) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: backend})
			r.SetXForwarded()
		},
		Transport:  &http.Transport{MaxIdleConnsPerHost: 256, DisableCompression: true},
		BufferPool: &bufferPool{pool: sync.Pool{New: func() any { return new(buffer) }}},
	}
}

type (
	buffer     [32 << 10]byte
	bufferPool struct{ pool sync.Pool }
)

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*buffer)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*buffer)(b)) }

// webApp measures one echo server behind a bare reverse proxy and behind Covey.
func (b *bench) webApp(ctx context.Context) (err error) {
	code, err := b.pack(subject{runtime: "http", file: "server", code: file(os.Args[0])})
	if err != nil {
		return err
	}
	if err := b.cluster.deploy(ctx, "web", code, wire.FunctionSpec{Runtime: "http", Command: "server hello $PORT"}); err != nil {
		return err
	}
	if err := b.cluster.drainOthers(ctx, true); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.cluster.drainOthers(ctx, false)) }()
	hello, helloAddr, err := startHello()
	if err != nil {
		return err
	}
	defer hello.terminate()
	proxy, proxyAddr, err := startServer("proxy", helloAddr)
	if err != nil {
		return err
	}
	defer proxy.terminate()
	if _, err := b.cluster.client.Invoke(ctx, &client.Call{Function: "web"}); err != nil { // the cold start
		return err
	}
	here, there := b.cluster.members[0], b.cluster.members[1]
	const path = "/function/web/"
	return b.compare(ctx, []target{
		{name: "web_bare_proxy", run: b.http(proxyAddr, path), cpu: func() time.Duration { return treeCPU(proxy.pid()) + treeCPU(hello.pid()) }},
		{name: "web_local", run: b.http(here.api, path), cpu: func() time.Duration { return treeCPU(here.pid()) }},
		{name: "web_one_hop", run: b.http(there.api, path), cpu: func() time.Duration { return treeCPU(here.pid()) + treeCPU(there.pid()) }},
	}, 64, 100)
}
