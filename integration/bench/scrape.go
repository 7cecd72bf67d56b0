package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	metricScrape = "scrape"
	// scrapedQueues each have one partition and one ready job. queueCreators create them.
	scrapedQueues, queueCreators = 1000, 16
)

// scrapeRows is meant for -against.
func (b *bench) scrapeRows() []row {
	queues := scrapedQueues
	if b.quick {
		queues /= 10
	}
	return []row{{
		name: fmt.Sprintf("scrape with %d queues", queues), run: bind(b.runScrape, queues),
		fresh: true, tmpfs: true, extraTime: time.Minute,
		goals: []goal{relative(metricScrape, 1.2, otherName)},
	}}
}

// runScrape records the median duration of GET /metrics.
func (b *bench) runScrape(ctx context.Context, t *target, queues int) error {
	var creators errgroup.Group
	creators.SetLimit(queueCreators)
	for i := range queues {
		creators.Go(func() error {
			name := fmt.Sprint(topicPrefix, i)
			if err := t.call(ctx, "queues", map[string]any{"name": name, "partitions": 1}, nil); err != nil {
				return err
			}
			return t.call(ctx, "topics/"+name+"/records", map[string]any{"value": "job"}, nil)
		})
	}
	if err := creators.Wait(); err != nil {
		return err
	}
	var seconds []float64
	for end := time.Now().Add(b.length()); len(seconds) == 0 || time.Now().Before(end); {
		began := time.Now()
		if err := discardScrape(ctx, t); err != nil {
			return err
		}
		seconds = append(seconds, time.Since(began).Seconds())
	}
	b.record(metricScrape, median(seconds), unitTime)
	return nil
}

// discardScrape does not parse the samples, which would hide a part of the difference.
func discardScrape(ctx context.Context, t *target) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+t.web+"/metrics", nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET /metrics: %s", response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}
