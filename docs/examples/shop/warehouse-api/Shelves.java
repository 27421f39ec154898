package shop;

import java.util.Map;

/** The Dubbo service of the warehouse. */
public interface Shelves {
    /** Returns the number of an item's "pieces", and the "port" of the instance that has answered. */
    Map<String, Integer> count(String item);
}
