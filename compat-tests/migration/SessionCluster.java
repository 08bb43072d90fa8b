import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;

/** Flink's JobManager and one TaskManager in one process, with the settings in FLINK_CONF_DIR. */
public final class SessionCluster {
    private SessionCluster() {}

    public static void main(String[] arguments) throws Exception {
        var settings = new MiniClusterConfiguration.Builder()
                .setConfiguration(GlobalConfiguration.loadConfiguration())
                .setNumSlotsPerTaskManager(2)
                .build();
        new MiniCluster(settings).start();
        Thread.currentThread().join();
    }
}
