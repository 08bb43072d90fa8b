package thalweg;

import java.lang.reflect.Array;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.RoundingMode;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.StringJoiner;
import org.apache.flink.table.data.ArrayData;
import org.apache.flink.table.data.DecimalData;
import org.apache.flink.table.data.GenericArrayData;
import org.apache.flink.table.data.GenericMapData;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.MapData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.types.logical.DecimalType;
import org.apache.flink.table.types.logical.IntType;
import org.apache.flink.table.types.logical.LogicalType;
import org.apache.flink.table.types.logical.LogicalTypeRoot;
import org.apache.flink.table.types.logical.utils.LogicalTypeChecks;
import org.apache.flink.table.types.logical.utils.LogicalTypeUtils;

/** Converts between Flink's internal values of one type and the encoding of src/flink/wire.rs. */
final class Codec {
    private final LogicalType type;
    private final Codec[] children;
    /** How to get each child from a row, and from an array. */
    private final RowData.FieldGetter[] fields;
    private final ArrayData.ElementGetter[] elements;

    Codec(LogicalType declared) {
        type = declared.copy(true);
        var types = new ArrayList<>(type.getChildren());
        if (type.is(LogicalTypeRoot.MULTISET)) {
            types.add(new IntType());
        }

        children = types.stream().map(Codec::new).toArray(Codec[]::new);
        fields = new RowData.FieldGetter[children.length];
        elements = new ArrayData.ElementGetter[children.length];
        for (int index = 0; index < children.length; index++) {
            fields[index] = RowData.createFieldGetter(children[index].type, index);
            elements[index] = ArrayData.createElementGetter(children[index].type);
        }
    }

    /** The type as the worker reads it. A class with fields is a ROW. */
    String sql() {
        switch (type.getTypeRoot()) {
            case ARRAY: case MULTISET:
                return type.getTypeRoot() + "<" + children[0].sql() + ">";
            case MAP:
                return "MAP<" + children[0].sql() + ", " + children[1].sql() + ">";
            case ROW: case STRUCTURED_TYPE:
                var names = LogicalTypeChecks.getFieldNames(type).iterator();
                var row = new StringJoiner(", ", "ROW<", ">");
                for (var child : children) {
                    row.add("`" + names.next().replace("`", "``") + "` " + child.sql());
                }
                return row.toString();
            case INTERVAL_DAY_TIME:
                return "INTERVAL SECOND";
            case INTERVAL_YEAR_MONTH:
                return "INTERVAL MONTH";
            case RAW: case TIMESTAMP_WITH_TIME_ZONE:
                throw unsupported();
            default:
                return type.asSummaryString();
        }
    }

    private Driver.Refusal unsupported() {
        return new Driver.Refusal("the type " + type + " is not supported");
    }

    Object read(Request in) {
        if (!in.flag()) {
            return null;
        }
        switch (type.getTypeRoot()) {
            case BOOLEAN:
                return in.flag();
            case TINYINT:
                return (byte) in.number();
            case SMALLINT:
                return (short) in.number();
            case INTEGER: case DATE: case TIME_WITHOUT_TIME_ZONE: case INTERVAL_YEAR_MONTH:
                return (int) in.number();
            case BIGINT: case INTERVAL_DAY_TIME:
                return in.number();
            case FLOAT:
                return (float) Double.longBitsToDouble(in.number());
            case DOUBLE:
                return Double.longBitsToDouble(in.number());
            case DECIMAL:
                var shape = (DecimalType) type;
                var decimal = new BigDecimal(new BigInteger(in.bytes()), shape.getScale());
                return DecimalData.fromBigDecimal(decimal, shape.getPrecision(), shape.getScale());
            case CHAR: case VARCHAR:
                return StringData.fromBytes(in.bytes());
            case BINARY: case VARBINARY:
                return in.bytes();
            case TIMESTAMP_WITHOUT_TIME_ZONE: case TIMESTAMP_WITH_LOCAL_TIME_ZONE:
                return TimestampData.fromEpochMillis(in.number(), (int) in.number());
            case ARRAY:
                var items = new ArrayList<>();
                while (in.flag()) {
                    items.add(children[0].read(in));
                }
                // Flink hands this array to the function, so it must be of the element's class.
                var element = LogicalTypeUtils.toInternalConversionClass(children[0].type);
                return new GenericArrayData(items.toArray((Object[]) Array.newInstance(element, 0)));
            case MAP: case MULTISET:
                var entries = new LinkedHashMap<>();
                while (in.flag()) {
                    entries.put(children[0].read(in), children[1].read(in));
                }
                return new GenericMapData(entries);
            case ROW: case STRUCTURED_TYPE:
                var row = new GenericRowData(children.length);
                for (int index = 0; index < children.length; index++) {
                    row.setField(index, children[index].read(in));
                }
                return row;
            default:
                throw unsupported();
        }
    }

    Reply write(Object value, Reply out) {
        out.flag(value != null);
        if (value == null) {
            return out;
        }
        switch (type.getTypeRoot()) {
            case BOOLEAN:
                return out.flag((Boolean) value);
            case TINYINT:
                return out.number((Byte) value);
            case SMALLINT:
                return out.number((Short) value);
            case INTEGER: case DATE: case TIME_WITHOUT_TIME_ZONE: case INTERVAL_YEAR_MONTH:
                return out.number((Integer) value);
            case BIGINT: case INTERVAL_DAY_TIME:
                return out.number((Long) value);
            case FLOAT:
                return out.number(Double.doubleToLongBits((Float) value));
            case DOUBLE:
                return out.number(Double.doubleToLongBits((Double) value));
            case DECIMAL:
                var decimal = ((DecimalData) value).toBigDecimal();
                var scaled = decimal.setScale(((DecimalType) type).getScale(), RoundingMode.HALF_UP);
                return out.bytes(scaled.unscaledValue().toByteArray());
            case CHAR: case VARCHAR:
                return out.bytes(((StringData) value).toBytes());
            case BINARY: case VARBINARY:
                return out.bytes((byte[]) value);
            case TIMESTAMP_WITHOUT_TIME_ZONE: case TIMESTAMP_WITH_LOCAL_TIME_ZONE:
                var time = (TimestampData) value;
                return out.number(time.getMillisecond()).number(time.getNanoOfMillisecond());
            case ARRAY:
                return writeItems(out, (ArrayData) value);
            case MAP: case MULTISET:
                return writeItems(out, ((MapData) value).keyArray(), ((MapData) value).valueArray());
            case ROW: case STRUCTURED_TYPE:
                for (int index = 0; index < children.length; index++) {
                    children[index].write(fields[index].getFieldOrNull((RowData) value), out);
                }
                return out;
            default:
                throw unsupported();
        }
    }

    /** Takes an array for each child. */
    private Reply writeItems(Reply out, ArrayData... arrays) {
        for (int item = 0; item < arrays[0].size(); item++) {
            out.flag(true);
            for (int index = 0; index < arrays.length; index++) {
                children[index].write(elements[index].getElementOrNull(arrays[index], item), out);
            }
        }
        return out.flag(false);
    }
}
