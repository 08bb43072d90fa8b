import java.util.List;
import java.util.Map;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.runtime.minicluster.RpcServiceSharing;
import org.apache.flink.table.gateway.SqlGateway;
import org.apache.flink.table.gateway.service.context.DefaultContext;
import org.apache.flink.table.gateway.service.session.SessionManager;

/**
 * A job manager, two task managers that exchange rows over TCP, and a SQL Gateway, all on loopback.
 * The arguments are the port of the REST API and that of the gateway. It runs until it is killed.
 */
public final class Cluster {
    private static final String LOOPBACK = "127.0.0.1";
    private static final int SLOTS = 8;

    public static void main(String[] arguments) throws Exception {
        var config = Configuration.fromMap(Map.of(
                "rest.port", arguments[0],
                "sql-gateway.endpoint.rest.port", arguments[1],
                "execution.target", "remote",
                "parallelism.default", "2",
                "restart-strategy.type", "none",
                "taskmanager.load-balance.mode", "SLOTS"));
        for (var key : List.of("rest.address", "rest.bind-address", "jobmanager.rpc.address",
                "jobmanager.bind-host", "taskmanager.host", "taskmanager.bind-host",
                "sql-gateway.endpoint.rest.address", "sql-gateway.endpoint.rest.bind-address")) {
            config.setString(key, LOOPBACK);
        }

        new MiniCluster(new MiniClusterConfiguration.Builder()
                .setConfiguration(config)
                .setCommonBindAddress(LOOPBACK)
                .setRpcServiceSharing(RpcServiceSharing.SHARED)
                .setNumTaskManagers(2)
                .setNumSlotsPerTaskManager(SLOTS)
                .build()).start();

        var sessions = SessionManager.create(new DefaultContext(config, List.of()));
        var gateway = new SqlGateway(config, sessions);
        gateway.start();
        System.out.println("ready");
        gateway.waitUntilStop();
    }
}
