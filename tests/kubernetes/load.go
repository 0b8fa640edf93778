// An application: gocql over TLS, through the Service. It remembers every write that was acknowledged.

package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

const insert = "INSERT INTO shop.rows (n, v) VALUES (?, ?)"

// driver is set as docs/operate/kubernetes.md advises.
func (c *cluster) driver() *gocql.ClusterConfig {
	config := gocql.NewCluster(c.fullName("quorate-client"))
	config.Authenticator = gocql.PasswordAuthenticator{Username: superuser, Password: password}
	config.SslOpts = &gocql.SslOptions{Config: c.trust()}
	config.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(gocql.RoundRobinHostPolicy(), gocql.ShuffleReplicas())
	config.RetryPolicy = &gocql.SimpleRetryPolicy{NumRetries: 3}
	config.DefaultIdempotence = true
	config.Consistency = gocql.Quorum
	config.Logger = driverLog{c}
	return config
}

func (c *cluster) trust() *tls.Config {
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM(c.secret("quorate-tls").Data["ca.crt"])
	return &tls.Config{RootCAs: authority, ServerName: "quorate-client.quorate.svc"}
}

// driverLog puts what the driver makes of events beside what the pods say.
type driverLog struct{ *cluster }

func (l driverLog) Error(text string, fields ...gocql.LogField)   { l.Info(text, fields...) }
func (l driverLog) Warning(text string, fields ...gocql.LogField) { l.Info(text, fields...) }
func (l driverLog) Debug(string, ...gocql.LogField)               {}
func (l driverLog) Info(text string, fields ...gocql.LogField) {
	for _, field := range fields {
		text += fmt.Sprintf(" %s=%v", field.Name, field.Value.Any())
	}
	l.note("driver", "%s", text)
}

// load writes one new row after another, and reads each back.
type load struct {
	served, failed atomic.Int64
	stop           func()
}

func (c *cluster) startLoad(session *gocql.Session) *load {
	ctx, cancel := context.WithCancel(background)
	var running sync.WaitGroup
	l := &load{stop: func() { cancel(); running.Wait() }}
	running.Go(func() {
		for pause(ctx, 25*time.Millisecond) {
			if err := c.writeAndRead(session); err != nil {
				c.note("driver", "a request failed: %v", err)
				l.failed.Add(1)
				pause(ctx, time.Second)
			} else {
				l.served.Add(1)
			}
		}
	})
	return l
}

func (c *cluster) writeAndRead(session *gocql.Session) error {
	c.rowsTried++
	n := c.rowsTried
	if err := session.Query(insert, n, valueOf(n)).Exec(); err != nil {
		return err
	}
	c.rowsAcknowledged = append(c.rowsAcknowledged, n)
	var value string
	err := session.Query("SELECT v FROM shop.rows WHERE n = ?", n).Scan(&value)
	if (err == nil || err == gocql.ErrNotFound) && value != valueOf(n) {
		c.accident("driver", fmt.Sprintf("row %d was written, and reads %q", n, value))
	}
	return err
}

func valueOf(n int) string {
	return fmt.Sprint("row ", n)
}

// missing reads the whole table, and returns those of the rows that are not as they were written.
func missing(session *gocql.Session, level gocql.Consistency, rows []int) (lost []int, err error) {
	found := map[int]string{}
	all := session.Query("SELECT n, v FROM shop.rows").Consistency(level).PageSize(1000).Iter()
	for n, value := 0, ""; all.Scan(&n, &value); {
		found[n] = value
	}
	for _, n := range rows {
		if found[n] != valueOf(n) {
			lost = append(lost, n)
		}
	}
	return lost, all.Close()
}
