package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/webpush"
)

func serveCommand() *cli.Command {
	return &cli.Command{
		Name:    "serve",
		Summary: "run a relay",
		Examples: []cli.Example{
			{Comment: "Try it out, with a chat page at http://127.0.0.1:8080/.", Line: "sotto serve --demo"},
			{Comment: "Choose where the data is kept, and let sotto admin connect.",
				Line: "sotto serve --data relay-data --admin admin.sock"},
			{Comment: "Run a private relay with TLS; see also sotto token.", Line: `sotto serve --data relay-data --tokens tokens.txt \
    --listen "wss://:443?acme=relay.example.org"`},
		},
		Description: "Forwards messages between clients, and stores them for recipients who are offline.\n" +
			"It speaks several protocols, called dialects. sotto's own commands and libraries use brep.\n" +
			"The others, json, blind and mailbox, serve the clients of other systems; see --preset.\n\n" +
			"--listen takes these URLs:\n" +
			"  ws://HOST:PORT   WebSockets, with the dialects at /brep, /json and /blind;\n" +
			"                   ?root=DIALECT sets the dialect of other paths (default brep)\n" +
			"                   and ?page=FILE the page that browsers see\n" +
			"  tcp://HOST:PORT  one dialect: ?dialect=brep or ?dialect=json\n" +
			"  wss://, tls://   the same with TLS: ?cert=FILE&key=FILE or ?acme=DOMAIN\n" +
			"                   ACME on port 443 also redirects port 80, unless ?http=off\n" +
			"  udp://HOST:PORT  the json dialect\n\n" +
			"SIGTERM and SIGINT drain the relay: it refuses new connections, notifies its clients\n" +
			"and sends them what is queued. A second signal exits immediately. SIGHUP reloads\n" +
			"certificates, pages and the files of keys and tokens, ends the sessions that those no\n" +
			"longer admit, and reopens the audit log.",
		Flags:  serveFlags(),
		Action: serveAction,
	}
}

func serveAction(cmd *cli.Context) (func(context.Context) error, error) {
	err := cmd.ConfigError()
	if cmd.Bool("help-limits") {
		preset := cmd.String("preset")
		if err := errors.Join(err, serve.CheckPreset(preset)); err != nil {
			cmd.Console.Warnf("warning: ignored for this list: %v", err)
		}
		return func(context.Context) error { return serve.PrintLimits(cmd.Console.Stdout, preset) }, nil
	}
	if err != nil {
		return nil, err
	}
	o, err := parseServe(cmd)
	if err != nil {
		return nil, err
	}
	s, err := serve.New(o)
	if err != nil {
		return nil, err
	}
	return s.Run, nil
}

func parseServe(cmd *cli.Context) (o serve.Options, err error) {
	if cmd.Args().Present() {
		return o, fmt.Errorf("unexpected argument %q; serve takes only flags, and a switch is turned off with --NAME=false", cmd.Args().First())
	}
	o = serve.Options{
		Console: cmd.Console,
		Version: version(),

		Preset:         cmd.String("preset"),
		Port:           cmd.String("port"),
		TLSCert:        cmd.String("tls-cert"),
		TLSKey:         cmd.String("tls-key"),
		Demo:           cmd.Bool("demo"),
		DemoRelays:     cmd.StringSlice("demo-relay"),
		Origins:        cmd.StringSlice("origin"),
		TrustedProxies: cmd.StringSlice("trusted-proxy"),
		ProxyProtocol:  cmd.Bool("proxy-protocol"),
		STUN:           input.Token(cmd.String("stun")),
		UDPTrusted:     cmd.StringSlice("udp-trusted"),
		Keepalive:      cmd.Duration("keepalive"),

		FileLinks:       cmd.Bool("file-links") || cmd.Bool("public-file-links"),
		PublicFileLinks: cmd.Bool("public-file-links"),

		Data:       cmd.String("data"),
		Memory:     cmd.Bool("memory"),
		Files:      input.Token(cmd.String("files")),
		Quarantine: cmd.Bool("quarantine"),
		Identity:   cmd.String("identity"),

		Contacts:         optional[string](cmd, "contacts"),
		ContactsStrict:   cmd.Bool("contacts-strict"),
		BrepInUse:        cmd.String("brep-in-use"),
		JSONInUse:        cmd.String("json-in-use"),
		BlindRotate:      cmd.String("blind-rotate"),
		JSONRequireProof: cmd.Bool("json-require-proof"),
		NoLogs:           cmd.Bool("no-logs"),
		RequireV2:        cmd.Bool("require-v2"),
		AllowV1:          optional[bool](cmd, "allow-v1"),
		ForgetV2:         cmd.StringSlice("forget-v2"),
		PresenceQueries:  optional[bool](cmd, "presence-queries"),
		SealedOnly:       !cmd.Bool("allow-cleartext"),
		Audit:            cmp.Or(cmd.String("audit"), cmd.String("audit-log-path")),

		Mesh: serve.MeshOptions{
			Peers:            cmd.StringSlice("peer"),
			Connect:          cmd.StringSlice("connect"),
			Admission:        cmd.String("mesh"),
			Allow:            cmd.String("mesh-allow"),
			Advertise:        cmd.String("advertise"),
			PrivateAddresses: cmd.Bool("mesh-private-addresses"),
		},
		Limits: cmd.String("limits"),
		Limit:  cmd.StringSlice("limit"),

		ReadyFile:      cmd.String("ready"),
		AdminSocket:    cmd.String("admin"),
		Metrics:        input.Token(cmd.String("metrics")),
		Drain:          cmd.Duration("drain"),
		WakeURL:        cmd.String("wake-url"),
		WakeSecretFile: cmd.String("wake-secret-file"),
		WakeForEntries: cmd.Bool("wake-entries"),
		Push:           webpush.Options{Contact: input.Token(cmd.String("push-contact")), Allow: cmd.StringSlice("push-allow")},
	}
	if cmd.IsSet("listen") {
		o.Listen = cmd.StringSlice("listen")
	}
	if alias := cmd.String("audit-log-path"); alias != "" && alias != o.Audit {
		return o, errors.New("--audit and --audit-log-path name different files; use only one of them")
	}
	if o.Log, err = console.NewLogger(cmd.Console.Stderr, cmd.String("log-level"), cmd.String("log-format")); err != nil {
		return o, err
	}
	o.Guests = cmd.Bool("guests")
	if o.Access, err = parseAccess(cmd, o.Log); err != nil {
		return o, err
	}
	o.Cluster, err = parseNode(cmd)
	return o, err
}

// parseNode reads the flags that make the relay a node of a cluster.
func parseNode(cmd *cli.Context) (serve.Cluster, error) {
	c := parseDatabase(cmd)
	if c.URL == "" {
		if name := cmd.FirstSet(clusterFlags()...); name != "" {
			return c, fmt.Errorf("--%s requires --cluster URL", name)
		}
		return c, nil
	}
	if name := cmd.FirstSet(meshFlags()...); name != "" {
		return c, fmt.Errorf("--cluster cannot be combined with --%s, because a cluster cannot be part of a mesh", name)
	}
	c.NATSURL, c.Options.NodeName = cmd.String("cluster-nats"), cmd.String("cluster-node")
	c.Options.Lease, c.Options.MaxBytes = cmd.Duration("cluster-lease"), cmd.Int64("cluster-max-bytes")
	return c, nil
}
