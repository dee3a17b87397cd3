package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	// modelDeps is where scripts/install-large-test-deps puts its downloads.
	modelDeps = "/usr/local/share/covey-test"

	embedTask = `import numpy as np, onnxruntime
from tokenizers import Padding, Tokenizer

tokenizer = Tokenizer.from_file("model/tokenizer.json")
tokenizer.padding = Padding()
tokenizer = tokenizer.compile()
model = onnxruntime.InferenceSession("model/onnx/model.onnx")

def handler(texts, context=None):
    ids = np.array([tokens.ids for tokens in tokenizer.encode_batch(texts)])
    mask = (ids != 0).astype(np.int64)
    states = model.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)})[0]
    sums = (states * mask[..., None]).sum(axis=1)
    return (sums / np.linalg.norm(sums, axis=1, keepdims=True)).tolist()
`
	// ocrTask draws a page of text, and reads it again.
	ocrTask = `import subprocess

def handler(text, context=None):
    words = text.split()
    lines = "".join(f"50 {780 - 2 * i} moveto ({' '.join(words[i:i + 8])}) show " for i in range(0, len(words), 8))
    page = subprocess.run("gs -q -sDEVICE=pnggray -r150 -o - -".split(), input=f"/Times-Roman 12 selectfont {lines} showpage".encode(), capture_output=True, check=True)
    return subprocess.run(["tesseract", "-", "-"], input=page.stdout, capture_output=True, check=True).stdout.decode()
`
	// modelDriver runs main.py on two actors of Ray. Its argument is the size of a batch, or 0.
	modelDriver = `import json, sys, time
import ray

size, inputs = int(sys.argv[1]), [json.loads(line) for line in sys.stdin]
if size:
    inputs = [inputs[i:i + size] for i in range(0, len(inputs), size)]
ray.init(num_cpus=2, include_dashboard=False, _node_ip_address="127.0.0.1", logging_level="error", log_to_driver=False)

@ray.remote(num_cpus=1)
class Worker:
    def run(self, event):
        from main import handler
        return handler(event)

pool = ray.util.ActorPool([Worker.remote() for _ in range(2)])
run = lambda events: list(pool.map(lambda worker, event: worker.run.remote(event), events))
run(inputs[:4])
began = time.time()
run(inputs)
print(time.time() - began)
`
)

// modelWork is a row of the models table.
type modelWork struct {
	name, title string
	files       map[string]string
	// model is a folder of modelDeps, or "".
	model                string
	inputs, words, batch int
}

// modelRun is what a host has taken.
type modelRun struct{ seconds, kib float64 }

// modelSteps run only if -parts or -only names them, because they need scripts/install-large-test-deps.
func (b *bench) modelSteps() (steps []step) {
	if b.only.String() == "" && b.parts == "" {
		return nil
	}
	for _, w := range []modelWork{
		{
			name: "embeddings", title: "2,048 sentences", model: "minilm-onnx", inputs: 2048, words: 40, batch: 32,
			files: map[string]string{"main.py": embedTask, "requirements.txt": "--no-index\n--find-links " + modelDeps + "/onnx-wheels\nonnxruntime\ntokenizers\n"},
		},
		{name: "ocr", title: "30 pages", inputs: 30, words: 120, files: map[string]string{"main.py": ocrTask}},
	} {
		steps = append(steps, step{
			name: "models " + w.name, nodes: noNodes, timeout: time.Duration(2*b.plan.rounds) * batchLimit,
			run: func(ctx context.Context) error { return b.compareModel(ctx, w) },
		})
	}
	return steps
}

// compareModel lets the hosts take turns, with fresh processes for every run.
func (b *bench) compareModel(ctx context.Context, w modelWork) error {
	code, err := b.writeCode(waiter{files: w.files})
	if err != nil {
		return err
	}
	if w.model != "" {
		if err := os.CopyFS(filepath.Join(code, "model"), os.DirFS(filepath.Join(modelDeps, w.model))); err != nil {
			return fmt.Errorf("%w; run scripts/install-large-test-deps", err)
		}
	}
	var seconds, kib [2][]float64
	for range b.plan.rounds {
		for i, host := range []func(context.Context, modelWork, string) (modelRun, error){b.modelOnCovey, modelOnRay} {
			run, err := host(ctx, w, code)
			if err != nil {
				return err
			}
			seconds[i] = append(seconds[i], run.seconds)
			kib[i] = append(kib[i], run.kib)
		}
	}
	b.report.add(row{Name: fmt.Sprintf("`%s`: %s", w.name, w.title), Cells: []cell{
		{"Covey", figure(median(seconds[0]), 2)},
		{"Ray", figure(median(seconds[1]), 2)},
		{"Covey / Ray", figure(median(seconds[0])/median(seconds[1]), 2)},
		{"Covey, MiB", figure(median(kib[0])/1024, 0)},
		{"Ray, MiB", figure(median(kib[1])/1024, 0)},
	}})
	return nil
}

// lines returns the inputs, which are the same for every run.
func (w modelWork) lines() (lines []string) {
	vocabulary := strings.Fields("the a river market engine quietly seven letter winter garden carries builds under between honest machine paper light")
	random := rand.New(rand.NewPCG(1, 0))
	for range w.inputs {
		words := make([]string, w.words)
		for i := range words {
			words[i] = vocabulary[random.IntN(len(vocabulary))]
		}
		line, _ := json.Marshal(strings.Join(words, " ")) // a string always encodes
		lines = append(lines, string(line))
	}
	return lines
}

func (b *bench) modelOnCovey(ctx context.Context, w modelWork, code string) (run modelRun, err error) {
	dir, err := os.MkdirTemp(b.dir, "")
	if err != nil {
		return run, err
	}
	b.cluster = &nodes{covey: b.covey, dir: dir, cpus: []string{"0", "1"}}
	defer b.cluster.stop()
	if err := b.cluster.grow(ctx, 2); err != nil {
		return run, err
	}
	if err := b.runCLI(ctx, "deploy", "task", code, "--yes"); err != nil {
		return run, err
	}
	args := []string{"map", "task", "-o", "json", "--data-dir", b.cluster.members[0].dir}
	if w.batch > 0 {
		args = append(args, "--batch", fmt.Sprint(w.batch))
	}
	var said bytes.Buffer
	mapOver := func(lines []string) error {
		said.Reset()
		cmd := exec.CommandContext(ctx, b.covey, args...)
		cmd.Stdin = strings.NewReader(strings.Join(lines, "\n"))
		cmd.Stderr = &said
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("map: %w: %s", err, &said)
		}
		return nil
	}
	lines := w.lines()
	peak := watchMemory(ctx)
	err = await(ctx, batchLimit, func() error { // the second node first prepares the code
		if err := mapOver(lines[:4*max(w.batch, 1)]); err != nil {
			return err
		}
		if strings.Count(said.String(), `"calls":`) < 2 {
			return errors.New("only one node has run calls")
		}
		return nil
	})
	began := time.Now()
	if err == nil {
		err = mapOver(lines)
	}
	return modelRun{time.Since(began).Seconds(), peak()}, err
}

func modelOnRay(ctx context.Context, w modelWork, code string) (modelRun, error) {
	cmd := exec.CommandContext(ctx, "taskset", "-c", "0,1", "/usr/bin/python3", "-B", "-c", modelDriver, fmt.Sprint(w.batch))
	cmd.Dir = code
	cmd.Env = []string{
		"PYTHONPATH=" + deps + "/ray:" + modelDeps + "/onnx-python:" + code, "RAY_USAGE_STATS_ENABLED=0", "PYTHONWARNINGS=ignore", "PATH=" + os.Getenv("PATH"),
		"OMP_NUM_THREADS=1", "OMP_THREAD_LIMIT=1", "ORT_INTRA_OP_NUM_THREADS=1", "TOKENIZERS_PARALLELISM=false",
	}
	peak := watchMemory(ctx)
	run, err := drive(cmd, w.lines())
	return modelRun{run.last, peak()}, err
}

// watchMemory samples the PSS of all of the benchmark's descendants. The function that it returns ends that, and returns the most in KiB.
func watchMemory(ctx context.Context) (peak func() float64) {
	ctx, stop := context.WithCancel(ctx)
	var most float64
	var watching sync.WaitGroup
	watching.Go(func() {
		for ctx.Err() == nil {
			var sum float64
			for _, pid := range descendants(os.Getpid()) {
				pss, _ := memory(pid)
				sum += pss
			}
			most = max(most, sum)
			pause(ctx, 2*time.Second) // a sample walks every page table
		}
	})
	return func() float64 {
		stop()
		watching.Wait()
		return most
	}
}
