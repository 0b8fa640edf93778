package quorate.cql.junit;

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.config.DefaultDriverOption;
import com.datastax.oss.driver.api.core.config.DriverConfigLoader;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import quorate.cql.Quorate;

/**
 * Runs a temporary cluster for a test class. Register it in a static field with {@code @RegisterExtension}. A
 * parameter of the type {@link Quorate} gets a client whose current keyspace is new and empty.
 *
 * <p>The program is {@code QUORATE_BIN}, or else {@code quorate} on the path.
 */
public final class QuorateExtension implements BeforeAllCallback, AfterAllCallback, ParameterResolver {
    private static final Duration TIMEOUT = Duration.ofMinutes(2);

    private final String program = System.getenv().getOrDefault("QUORATE_BIN", "quorate");
    private final int nodes;
    private final List<String> options = new ArrayList<>();
    private Process process;
    private JsonNode description;
    // Nested test classes share the cluster of the outermost one.
    private ExtensionContext owner;

    /** Configures a cluster of this many nodes. */
    public QuorateExtension(int nodes) {
        this.nodes = nodes;
    }

    /** Adds a CQL script that runs once, when the cluster starts. */
    public QuorateExtension init(Path script) {
        options.add("--init=" + script);
        return this;
    }

    /** Overrides a setting on every node. */
    public QuorateExtension set(String name, Object value) {
        options.add("--set=" + name + "=" + value);
        return this;
    }

    /** Stops a node. The first has the number 1. */
    public void stop(int number) throws IOException, InterruptedException {
        control("stop", number);
    }

    /** Starts a stopped node, and waits until the running nodes are ready. */
    public void start(int number) throws IOException, InterruptedException {
        control("start", number);
    }

    @Override
    public void beforeAll(ExtensionContext context) throws Exception {
        if (owner != null) {
            return;
        }
        owner = context;
        var command = new ArrayList<>(List.of(program, "dev", "" + nodes, "--temporary", "--free-ports"));
        command.addAll(options);
        // The cluster ends with cat, whose input closes even if this process is killed.
        command.addAll(List.of("--", "sh", "-c", "printenv QUORATE_DEV_JSON && exec cat"));
        try {
            process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        } catch (IOException error) {
            throw new IOException("cannot run " + program + ": put it on the path, or set QUORATE_BIN", error);
        }
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroy));
        BufferedReader output = process.inputReader(StandardCharsets.UTF_8);
        String line = CompletableFuture.supplyAsync(() -> output.lines().findFirst())
                .completeOnTimeout(Optional.empty(), TIMEOUT.toSeconds(), TimeUnit.SECONDS)
                .get()
                .orElseThrow(() -> new IOException("the cluster did not start; see the standard error"));
        description = new ObjectMapper().readTree(line);
    }

    @Override
    public void afterAll(ExtensionContext context) throws InterruptedException {
        if (context != owner) {
            return;
        }
        owner = null;
        description = null;
        if (process != null) {
            // Process.destroy would also close the pipe to which the program may still write.
            process.toHandle().destroy();
            if (!process.waitFor(TIMEOUT.toSeconds(), TimeUnit.SECONDS)) {
                process.destroyForcibly();
            }
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Quorate.class;
    }

    @Override
    public Quorate resolveParameter(ParameterContext parameter, ExtensionContext context) {
        // A test and its @BeforeEach methods get the same client.
        return context.getStore(ExtensionContext.Namespace.create(this))
                .computeIfAbsent(context.getUniqueId(), id -> connect(), Keyspace.class)
                .client();
    }

    private record Keyspace(Quorate client, String name, Process process)
            implements AutoCloseable {
        @Override
        public void close() {
            try (CqlSession driver = client.driver()) {
                // The store of a class is closed after its cluster has stopped.
                if (process.isAlive()) {
                    driver.execute("DROP KEYSPACE IF EXISTS " + name);
                }
            }
        }
    }

    private Keyspace connect() {
        if (description == null) {
            throw new IllegalStateException("register QuorateExtension in a static field");
        }
        String datacenter = description.path("datacenter").asText();
        DriverConfigLoader configuration = DriverConfigLoader.programmaticBuilder()
                .withString(DefaultDriverOption.REQUEST_CONSISTENCY, "LOCAL_QUORUM")
                .withDuration(DefaultDriverOption.REQUEST_TIMEOUT, Duration.ofSeconds(10))
                .withDuration(DefaultDriverOption.METADATA_SCHEMA_WINDOW, Duration.ofMillis(1))
                .withInt(DefaultDriverOption.NETTY_IO_SHUTDOWN_QUIET_PERIOD, 0)
                .withInt(DefaultDriverOption.NETTY_ADMIN_SHUTDOWN_QUIET_PERIOD, 0)
                .build();
        var builder = CqlSession.builder().withConfigLoader(configuration).withLocalDatacenter(datacenter);
        for (JsonNode node : description.path("nodes")) {
            builder.addContactPoint(
                    new InetSocketAddress(node.path("host").asText(), node.path("native_port").asInt()));
        }
        String name = "test_" + UUID.randomUUID().toString().replace("-", "");
        try (CqlSession driver = builder.build()) {
            driver.execute("CREATE KEYSPACE %s WITH replication = {'class': 'NetworkTopologyStrategy', '%s': %s}"
                    .formatted(name, datacenter, Math.min(3, nodes)));
        }
        CqlSession driver = builder.withKeyspace(name).build();
        Quorate client = Quorate.builder(driver).grpcAddresses(description.findValuesAsText("grpc")).build();
        return new Keyspace(client, name, process);
    }

    private void control(String action, int number) throws IOException, InterruptedException {
        String directory = "--data-directory=" + description.path("directory").asText();
        Process control = new ProcessBuilder(program, "dev", action, "" + number, directory)
                .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                .redirectError(ProcessBuilder.Redirect.INHERIT)
                .start();
        if (!control.waitFor(TIMEOUT.toSeconds(), TimeUnit.SECONDS) || control.exitValue() != 0) {
            control.destroy();
            throw new IOException("quorate dev " + action + " " + number + " failed; see the standard error");
        }
    }
}
